package onserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// ErrReadDenied means that the user lacks the permission to get single messages.
var ErrReadDenied = errors.New("the permission to get a message is denied")

const (
	codeNoMessage   = 10037
	streamHeader    = "Nats-Stream"
	timeStampHeader = "Nats-Time-Stamp"
)

// UnlessDenied calls get, which requests a message. A server does not respond to a forbidden request,
// so it watches the errors of the connection, and returns ErrReadDenied instead of a timeout.
func (s *Stream) UnlessDenied(ctx context.Context, get func(context.Context) error) error {
	const pollInterval = 50 * time.Millisecond
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	known := s.Conn.LastError()
	go func() {
		for poll := time.Tick(pollInterval); ; {
			select {
			case <-ctx.Done():
				return
			case <-poll:
			}
			if last := s.Conn.LastError(); last != known && isDeniedRead(last) {
				cancel(ErrReadDenied)
			}
		}
	}()
	err := get(ctx)
	if err != nil && context.Cause(ctx) == ErrReadDenied {
		return ErrReadDenied
	}
	return err
}

func isDeniedRead(err error) bool {
	return err != nil && strings.Contains(err.Error(), "Permissions Violation") && strings.Contains(err.Error(), ".GET.")
}

// timeOf returns the time of a revision, or the zero time if it is not found. That proves nothing,
// because a mirror or a member that lags can answer a direct get.
func (s *Stream) timeOf(ctx context.Context, revision uint64, stream *info) (created time.Time, err error) {
	get := s.timeFromLeader
	if stream.Config.AllowsDirect {
		get = s.timeFromAny
	}
	ctx, cancel := context.WithTimeout(ctx, s.timeout(ctx))
	defer cancel()
	err = s.UnlessDenied(ctx, func(ctx context.Context) error {
		created, err = get(ctx, revision)
		return err
	})
	return created, err
}

func (s *Stream) timeFromLeader(ctx context.Context, revision uint64) (time.Time, error) {
	var response struct{ Message struct{ Time time.Time } }
	err := s.send(ctx, "STREAM.MSG.GET."+s.Name, map[string]any{"seq": revision}, &response)
	if r, ok := errors.AsType[*rejection](err); ok && r.code == codeNoMessage {
		return time.Time{}, nil
	}
	return response.Message.Time, err
}

func (s *Stream) timeFromAny(ctx context.Context, revision uint64) (time.Time, error) {
	m, err := s.Conn.Call(ctx, s.API+"DIRECT.GET."+s.Name, fmt.Appendf(nil, `{"seq":%d}`, revision))
	if err != nil {
		return time.Time{}, err
	}
	if m.Header.appended(streamHeader) != s.Name { // a status, or a mirror, which can be of an older stream
		return time.Time{}, nil
	}
	return time.Parse(time.RFC3339Nano, m.Header.appended(timeStampHeader))
}

// appended returns the value that a server has appended to a header of a stored message, or "".
func (h Header) appended(name string) string {
	values := h[name]
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}
