package dispatch

import (
	"context"
	"errors"
	"os"

	"github.com/spf13/cobra"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/explain"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/secret"
	"github.com/revkv/kv/cmd/kv/internal/supervisor"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Main runs the command line of the process, and exits.
func (p Program) Main() {
	ctx, stop := task.Interruptible()
	status := p.Run(ctx, os.Args[1:], ui.New(os.Stdin, os.Stdout, os.Stderr))
	stop()
	os.Exit(status)
}

// Run runs a command line and returns the exit status.
func (p Program) Run(ctx context.Context, args []string, screen *ui.Screen) int {
	env := cli.NewEnv(ctx, args, screen)
	root := p.newRoot(env)
	rejectUnknownTopics(root)
	addHelpTopics(root, p.AllTopics())
	root.SetArgs(markValues(root, commandFirst(root, args)))
	if len(args) > 0 && len(args[0]) <= 2 { // at distance 2, any two such words are similar
		root.SuggestionsMinimumDistance = 1
	}
	cmd, err := root.ExecuteC()
	if err != nil && env.Words == nil { // cobra rejected the command line
		err = failure.Usagef("%w", p.explainUsage(cmd, env.Line, err))
	}
	if e, ok := errors.AsType[failure.Unchanged](err); ok {
		screen.Remarkf("%v, and nothing was changed", e)
		err = nil
	}
	err = env.End(err)
	flushErr := screen.Flush()
	if !errors.Is(err, flushErr) { // the command may have failed with the same error
		err = errors.Join(err, flushErr)
	}
	return report(env, cmd, err)
}

// report prints the error of a command, if any, and returns the exit status.
func report(env *cli.Env, cmd *cobra.Command, err error) int {
	if err == nil {
		return cli.StatusDone
	}
	if e, ok := errors.AsType[*supervisor.ExitError](err); ok { // the command of lock reports its own errors
		return e.Status
	}
	env.UI.Remarkf("Error: %s", secret.Hide(env.WithKeyFile(explain.Error(env, err))))
	status := cli.StatusOf(err)
	if status == cli.StatusUsage {
		env.UI.Remarkf("Usage: %s", cmd.UseLine())
	}
	return status
}
