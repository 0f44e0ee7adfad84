package backup

import (
	"io"
	"sync"
)

// Piped runs write in a goroutine and returns a reader of its output. stop closes the reader, waits
// for write, and returns its error.
func Piped(write func(io.Writer) error) (output io.Reader, stop func() error) {
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := write(w)
		_ = w.CloseWithError(err) // it never fails
		done <- err
	}()
	return r, sync.OnceValue(func() error {
		_ = r.Close() // it never fails
		return <-done
	})
}
