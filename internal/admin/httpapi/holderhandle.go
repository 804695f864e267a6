package httpapi

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

const (
	// handleHeader carries a handle, because audit records and proxies log the URL.
	handleHeader = "Strata-Handle"
	// minRenewTimeout is how long a PUT or DELETE waits for the cluster, or a fifth of the TTL if
	// that is longer. The client then has time to try other servers.
	minRenewTimeout = 2 * time.Second
	// znodeDeleted explains the loss of a lock whose znode no longer exists.
	znodeDeleted = "it has expired or was released or deleted"
)

// lockHandle identifies a grant. It contains the TTL, because attaching the session with a shorter
// one would shorten a lease that the client relies on.
//
// Its encoding is a checksum, the password, the session ID, the TTL and the znode, in Base64. The
// checksum only detects accidents: a forged handle needs the session's password, which permits as
// much over the ZooKeeper protocol. Servers of adjacent releases must accept each other's handles.
type lockHandle struct {
	password [16]byte
	session  tiers.SessionID
	ttl      time.Duration
	znode    string
}

// lockGrant is the response to an acquisition or a renewal.
type lockGrant struct {
	Handle  string `json:"handle"`
	Token   int64  `json:"token"`
	ValidMS int64  `json:"valid_ms"` // counts from when the client sent the request
}

// grant returns the response for a lease of the given length. The handle always keeps its TTL.
func (h lockHandle) grant(token int64, length time.Duration) lockGrant {
	b := binary.BigEndian.AppendUint64(h.password[:], uint64(h.session))
	b = append(binary.BigEndian.AppendUint64(b, uint64(h.ttl)), h.znode...)
	b = append(binary.BigEndian.AppendUint32(nil, crc32.ChecksumIEEE(b)), b...)
	return lockGrant{
		Handle: base64.RawURLEncoding.EncodeToString(b), Token: token,
		ValidMS: max(0, length-lease.Margin(length)).Milliseconds(),
	}
}

var errBadHandle = httpjson.BadRequest(
	"the header Strata-Handle must contain the handle that POST returned for this lock")

// parseLockHandle returns the handle in text, which must belong to the lock at path.
func parseLockHandle(text, path string) (lockHandle, error) {
	h, ok := decodeLockHandle(text)
	if !ok || tiers.ParentPath(h.znode) != path {
		return lockHandle{}, errBadHandle
	}
	return h, nil
}

func decodeLockHandle(text string) (_ lockHandle, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(text)
	if err != nil || len(b) < 36 || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[4:]) {
		return lockHandle{}, false
	}
	h := lockHandle{
		password: [16]byte(b[4:]), session: tiers.SessionID(binary.BigEndian.Uint64(b[20:])),
		ttl: time.Duration(binary.BigEndian.Uint64(b[28:])), znode: string(b[36:]),
	}
	return h, h.ttl > 0 && tiers.ValidPath(h.znode)
}

func (l *httpLock) serveRelease(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	h, err := parseLockHandle(r.Header.Get(handleHeader), l.path)
	if err != nil {
		return err
	}
	if err = l.release(ctx, h); err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (l *httpLock) serveRenew(ctx context.Context, w http.ResponseWriter, r *http.Request) error {
	h, err := parseLockHandle(r.Header.Get(handleHeader), l.path)
	if err != nil {
		return err
	}

	var length time.Duration
	token, err := l.whileHeld(ctx, h, func(ctx context.Context, seen tiers.Zxid) (err error) {
		length, err = l.renew(ctx, h, seen)
		return err
	})
	if err == nil {
		httpjson.Write(w, h.grant(token, length))
	}
	return err
}

// renew extends the lease of h, whose znode a read has found at the zxid seen. It returns for how
// long from the call the session cannot expire.
func (l *httpLock) renew(ctx context.Context, h lockHandle, seen tiers.Zxid) (time.Duration, error) {
	// A custom tier expires sessions itself, and receives heartbeats only from their host.
	if l.tier.Contract(h.znode).ReplicatedZxids {
		length, err := l.renewer.RenewLease(ctx, sideband.LeaseRenewal{
			ID: h.session, Password: h.password[:], Timeout: h.ttl, Seen: seen,
		})
		if !errors.Is(err, errors.ErrUnsupported) {
			return length, err
		}
	}

	until := time.Now().Add(h.ttl)
	return h.ttl, l.withSession(ctx, h, func(ctx context.Context, _ tiers.Lease) error {
		l.sessions.Touch(h.session)
		poll := retry.Backoff{Min: time.Millisecond, Max: 20 * time.Millisecond}
		for l.sessions.SafeUntil(h.session).Before(until) {
			if err := poll.Wait(ctx); err != nil {
				return fmt.Errorf("%w: no quorum has confirmed the renewal: %w", tiers.ErrUnavailable, err)
			}
		}
		return nil
	})
}

// release closes the session of h, and returns nil once the lock is lost.
func (l *httpLock) release(ctx context.Context, h lockHandle) error {
	closeSession := func(ctx context.Context, attached tiers.Lease) error {
		if _, err := l.sessions.Close(ctx, attached).Wait(ctx); err != nil {
			return err
		}
		// Without a quorum, or during another close, Close succeeds before the deletion.
		if _, _, err := l.readToken(ctx, h); err != nil {
			return err
		}
		return fmt.Errorf("%w: no quorum has confirmed the release", tiers.ErrUnavailable)
	}
	_, err := l.whileHeld(ctx, h, func(ctx context.Context, _ tiers.Zxid) error {
		return l.withSession(ctx, h, closeSession)
	})
	if errors.Is(err, lock.ErrLost) {
		return nil
	}
	return err
}

// whileHeld calls f with the zxid of a read that has found the znode of h, and returns the fencing
// token. It repeats both steps after a recoverable error, for example if another request for h
// takes the session. It returns lock.ErrLost if the lock is lost.
func (l *httpLock) whileHeld(
	ctx context.Context, h lockHandle, f func(context.Context, tiers.Zxid) error,
) (token int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, max(minRenewTimeout, h.ttl/5))
	defer cancel()
	var attempts retry.Attempts
	err = attempts.Do(ctx, retry.Recoverable, func() (err error) {
		// Reading first applies ACLs, and keeps a handle from using any other session.
		var seen tiers.Zxid
		if token, seen, err = l.readToken(ctx, h); err != nil {
			return err
		}
		switch err = f(ctx, seen); {
		case errors.Is(err, tiers.ErrBadPassword):
			return errBadHandle
		case errors.Is(err, sessioninfo.ErrEnded):
			return l.lostError("an administrator has ended its session")
		}
		return err
	})
	return token, err
}

// withSession calls f while the session of h is attached. Its context is canceled if another
// request takes the session.
func (l *httpLock) withSession(
	ctx context.Context, h lockHandle, f func(context.Context, tiers.Lease) error,
) error {
	ctx, cut := context.WithCancelCause(ctx)
	defer cut(nil)
	attached, err := l.sessions.Attach(ctx, h.session, h.password[:], h.ttl, cut)
	if err != nil {
		return err
	}
	defer l.sessions.Detach(attached)
	return f(ctx, attached)
}

// readToken returns the fencing token of h and the zxid of the read, or lock.ErrLost if its znode
// is deleted.
func (l *httpLock) readToken(
	ctx context.Context, h lockHandle,
) (token int64, seen tiers.Zxid, err error) {
	// Unlike Read, Follow is exempt from the member's rate limits on an agent. Unlike the Stat, the
	// data always needs the permission to read.
	q := tiers.Query{Path: h.znode, Want: tiers.WantData, Fresh: true}
	result, err := tiers.Uncached(l.tier).Follow(ctx, q, nil).Wait(ctx)
	stat := &result.View.Stat
	if errors.Is(err, tiers.ErrNoNode) || err == nil && stat.EphemeralOwner != h.session {
		return 0, 0, l.lostError(znodeDeleted)
	}
	return int64(stat.Czxid), result.View.Zxid, err
}

func (l *httpLock) lostError(reason string) error {
	return httpjson.Errorf(http.StatusGone,
		"%s: %w, because %s: stop the work", l.path, lock.ErrLost, reason)
}
