package main

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// errLoggedOut is the error for an unknown token, or one of an ended session.
var errLoggedOut = errors.New("not logged in")

// sessions are the logged-in users. The token of a session is a key with a TTL, so ended sessions
// need no clean-up.
type sessions struct {
	bucket *typed.Bucket[session]
	idle   time.Duration // a session ends after this time without use
	life   time.Duration // and always this long after the login
}

type session struct {
	User  string
	Until time.Time // latest end
}

func newSessions(ctx context.Context, db *kv.DB, idle, life time.Duration) (*sessions, error) {
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "sessions", LimitMarkerTTL: time.Minute})
	return &sessions{bucket: typed.New[session](b), idle: idle, life: life}, err
}

// login begins a session and returns its token.
func (s *sessions) login(ctx context.Context, user string) (token string, err error) {
	token = rand.Text()
	_, err = s.bucket.Create(ctx, token, session{User: user, Until: time.Now().Add(s.life)}, kv.KeyTTL(min(s.idle, s.life)))
	return token, err
}

// user returns the user of a session, and extends the session by the idle time, but not beyond its latest end.
func (s *sessions) user(ctx context.Context, token string) (user string, err error) {
	_, err = s.bucket.Transact(ctx, func(tx *typed.Tx[session]) error {
		e, err := tx.Get(token)
		left := time.Until(e.Value.Until)
		if errors.Is(err, kv.ErrKeyNotFound) || errors.Is(err, kv.ErrInvalidKey) || err == nil && left <= 0 {
			return errLoggedOut
		}
		if err != nil {
			return err
		}
		user = e.Value.User
		return tx.Put(token, e.Value, kv.KeyTTL(min(s.idle, left)))
	})
	return user, err
}

// logout ends a session. An unknown token is not an error.
func (s *sessions) logout(ctx context.Context, token string) error {
	_, err := s.bucket.Purge(ctx, token, kv.KeyTTL(time.Minute))
	return err
}

// ended returns a watcher that receives a marker for each session that ends from now on.
func (s *sessions) ended(ctx context.Context) (*kv.Watcher, error) {
	return s.bucket.Bucket.Watch(ctx, ">", kv.UpdatesOnly())
}
