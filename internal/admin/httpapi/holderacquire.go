package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/apptier"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

const maxLockWait = 10 * time.Minute

// parseLockWait returns how long a POST waits for its lock.
func parseLockWait(r *http.Request) (time.Duration, error) {
	text := r.URL.Query().Get("wait")
	wait, err := confparse.ParseDuration(cmp.Or(text, "30s"))
	if err != nil || wait < 0 || wait > maxLockWait {
		return 0, httpjson.BadRequest("wait=%.64q: want a duration with its unit, from 0s to 10m", text)
	}
	return wait, nil
}

// WaitsForLock reports whether r, a request to acquire a lock, waits if that is held.
func WaitsForLock(r *http.Request) bool {
	text := httpinput.Param(r, "wait")
	wait, _ := confparse.ParseDuration(text) // the handler reports the error
	return text == "" || wait > 0
}

func (l *httpLock) serveAcquire(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	// Package lock would wait for the start, although the client can use another server.
	if err := startErr(apptier.EntryOf(l.node.Tier())); err != nil {
		return err
	}
	text := r.URL.Query().Get("ttl")
	ttl, err := confparse.ParseDuration(cmp.Or(text, "10s"))
	if err != nil || ttl <= 0 || ttl%time.Millisecond != 0 { // the log stores milliseconds
		return httpjson.BadRequest("ttl=%.64q: want a positive duration in whole milliseconds, like 10s", text)
	}
	wait, err := parseLockWait(r)
	if err != nil {
		return err
	}
	handle, token, err := l.acquire(ctx, ttl, wait, l.value)
	if err != nil {
		return err
	}

	// The write fails if the caller has lost its permission while it waited. Release the lock only
	// if nothing was sent, because the client may otherwise be using it.
	body, _ := json.Marshal(handle.grant(token, ttl)) // cannot fail
	httpjson.SetHeaders(w, "application/json")
	if n, _ := w.Write(append(body, '\n')); n == 0 {
		_ = l.release(context.WithoutCancel(ctx), handle) // otherwise the session expires
	}
	return nil
}

// openedSession is a session table that remembers the lease of the session that it opens.
type openedSession struct {
	tiers.SafeSessions
	lease tiers.Lease
}

// Open implements tiers.Sessions.
func (o *openedSession) Open(
	ctx context.Context, timeout time.Duration, cut func(error),
) (_ tiers.Lease, err error) {
	o.lease, err = o.SafeSessions.Open(ctx, timeout, cut)
	return o.lease, err
}

// acquire waits for the lock in a new session, and then detaches that session for the client.
func (l *httpLock) acquire(
	request context.Context, ttl, wait time.Duration, value []byte,
) (_ lockHandle, token int64, _ error) {
	ctx, cancel := context.WithTimeout(request, max(wait, holderTimeout))
	defer cancel()
	deadline, opened := time.Now().Add(wait), &openedSession{SafeSessions: l.sessions}
	s, err := session.Open(ctx, l.tier, opened, ttl)
	if err != nil {
		return lockHandle{}, 0, err
	}
	defer func() { // leaves the queue; does nothing after Abandon
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), minRenewTimeout)
		defer cancel()
		_ = s.Close(ctx) // continues in the background; otherwise the session expires
	}()
	if s.Timeout() != ttl {
		return lockHandle{}, 0, httpjson.BadRequest(
			"ttl=%v is outside the cluster's bounds on session timeouts: the nearest permitted value is %v",
			ttl, s.Timeout())
	}

	held, err := l.take(ctx, lock.New(s, l.path, lock.Identifier(string(value))), deadline)
	if cause := context.Cause(s.Context()); err != nil && cause != nil {
		err = httpjson.WithStatus(http.StatusServiceUnavailable,
			fmt.Errorf("wait for %s: the request has left the queue: %w: repeat the request", l.path, cause))
	}
	if err == nil && request.Err() != nil {
		_ = held.Release(ctx) // otherwise Close waits for the holder
	}
	if err = cmp.Or(context.Cause(request), err); err != nil {
		return lockHandle{}, 0, err
	}
	_ = s.Abandon(ctx, tiers.ErrSessionMoved) // takes effect even if ctx is done
	_ = held.Release(ctx)                     // after Abandon, this only removes the watch
	l.sessions.Detach(opened.lease)
	return lockHandle{session: s.ID(), password: opened.lease.Password, ttl: ttl, znode: held.Path()},
		held.Token(), nil
}

// take acquires mutex, or returns lock.ErrHeld if it is still held at the deadline.
func (l *httpLock) take(
	ctx context.Context, mutex *lock.Mutex, deadline time.Time,
) (*lock.Held, error) {
	// A near deadline must not interrupt the first attempt, or a free lock would count as held.
	if time.Until(deadline) < holderTimeout {
		held, err := mutex.TryAcquire(ctx)
		if !errors.Is(err, lock.ErrHeld) || time.Until(deadline) <= 0 {
			return held, err
		}
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	held, err := mutex.Acquire(ctx)
	if errors.Is(err, context.DeadlineExceeded) && !retry.Recoverable(err) {
		err = fmt.Errorf("wait for %s: %w: repeat the request", l.path, lock.ErrHeld)
	}
	return held, err
}
