package ui

import (
	"cmp"
	"time"

	"github.com/schollz/progressbar/v3"
)

// A Progress is a progress bar on standard error, if that is a terminal.
type Progress struct{ bar *progressbar.ProgressBar }

// Progress shows a progress bar that counts bytes, until the next output. With a total it also
// shows a percentage and the remaining time.
func (s *Screen) Progress(what string, total int64) Progress {
	return s.newProgress(what, total, progressbar.OptionShowBytes(true))
}

// FileProgress is Progress for a number of files, whose total [Progress.Set] provides.
func (s *Screen) FileProgress(what string) Progress {
	return s.newProgress(what, 0, progressbar.OptionShowCount())
}

func (s *Screen) newProgress(what string, total int64, unit progressbar.Option) Progress {
	s.endProgress()
	s.progress = progressbar.NewOptions64(cmp.Or(total, -1),
		progressbar.OptionSetVisibility(s.ErrTerminal),
		progressbar.OptionSetDescription(what),
		progressbar.OptionSetWriter(s.Err),
		unit,
		progressbar.OptionSetRenderBlankState(true),
		progressbar.OptionThrottle(100*time.Millisecond),
		progressbar.OptionSetSpinnerChangeInterval(0), // its goroutine would still draw after the end
		progressbar.OptionClearOnFinish(),
		progressbar.OptionSetWidth(20),
	)
	return Progress{s.progress}
}

// endProgress removes the bar. Errors of the terminal are ignored.
func (s *Screen) endProgress() {
	if s.progress != nil && s.ErrTerminal {
		_ = s.progress.Clear()
		_ = s.progress.Exit()
		s.progress = nil
	}
}

// Set updates the bar.
func (p Progress) Set(done, total int64) {
	if total != p.bar.GetMax64() {
		p.bar.ChangeMax64(total)
	}
	_ = p.bar.Set64(done)
}

// Write counts bytes. The count may exceed the total.
func (p Progress) Write(b []byte) (int, error) {
	_ = p.bar.Add(len(b))
	return len(b), nil
}

// LaterProgress returns a function that updates a progress bar. The bar replaces the present one at
// the first call.
func (s *Screen) LaterProgress(label string) func(done, total int64) {
	var bar *Progress
	return func(done, total int64) {
		if bar == nil {
			bar = new(s.Progress(label, total))
		}
		bar.Set(done, total)
	}
}
