package serving_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestOpenPassesAPrivateFile(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux opens a browser with xdg-open")
	}
	home, bin := t.TempDir(), t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(bin, "xdg-open"), []byte("#!/bin/sh\necho \"$*\" >\"$0.arguments\"\n"), 0o700))
	p := clitest.NewDirectory(t)
	p.KV("add", "Shop")
	command := exec.Command("kv", "ui", "--open", "--dir", p.Dir)
	command.Env = append(os.Environ(), "HOME="+home, "PATH="+bin)
	require.NoError(t, command.Start())
	t.Cleanup(func() { _ = command.Process.Kill() })

	var file string
	require.Eventually(t, func() (isComplete bool) {
		arguments, _ := os.ReadFile(filepath.Join(bin, "xdg-open.arguments")) // it may not exist yet
		file, isComplete = strings.CutSuffix(string(arguments), "\n")
		return isComplete
	}, time.Minute, 10*time.Millisecond)
	require.Equal(t, home, filepath.Dir(file), "a browser from a snap reads only the home directory")
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode())

	t.Run("it leads a browser to the page", func(t *testing.T) {
		path, err := exec.LookPath("chromium")
		if err != nil {
			t.Skip("needs a browser: ", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.StartTimeout(3*time.Minute),
			chromedp.Flag("disable-gpu", true), chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true))
		ctx, cancel = chromedp.NewExecAllocator(ctx, options...)
		defer cancel()
		ctx, cancel = chromedp.NewContext(ctx)
		defer cancel()
		require.NoError(t, chromedp.Do(ctx, chromedp.Navigate("file://"+file)))
		require.Eventually(t, func() bool {
			text, _ := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.textContent")) // it fails during the redirect
			return strings.Contains(text, "Shop")
		}, time.Minute, 100*time.Millisecond)
	})

	require.NoError(t, command.Process.Signal(os.Interrupt))
	_ = command.Wait() // an interrupt has its own status
	require.NoFileExists(t, file)
}
