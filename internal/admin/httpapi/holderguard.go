package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

// handleGuard is a lock whose handle has been verified. The cluster checks that it is still held
// when it applies the transaction.
type handleGuard struct {
	lock  *httpLock
	znode string
}

var _ data.Lock = (*handleGuard)(nil)

func (g *handleGuard) Path() string { return g.znode }

// Context is never canceled, because only the client tracks the lease.
func (g *handleGuard) Context() context.Context { return context.Background() }

// verifyGuard returns the lock whose handle r carries. It checks the handle as a renewal does, but
// neither attaches nor renews the session, so transactions do not keep a lock alive or disturb a
// concurrent renewal.
func (h *Holder) verifyGuard(ctx context.Context, r *http.Request) (*handleGuard, error) {
	texts := r.Header.Values(handleHeader)
	handle, ok := decodeLockHandle(texts[0])
	if !ok || len(texts) > 1 {
		return nil, errBadHandle
	}
	if err := checkPathAccess(r, handle.znode, false); err != nil {
		return nil, err
	}
	b, err := h.enter()
	if err != nil {
		return nil, err
	}
	h.requests.Done() // the request joins no queue, so Stop need not wait for it

	l := &httpLock{path: tiers.ParentPath(handle.znode), tier: asCaller(r, b.node).Tier()}
	_, err = l.whileHeld(ctx, handle, func(ctx context.Context, seen tiers.Zxid) error {
		if c := l.tier.Contract(handle.znode); !c.ReplicatedZxids {
			return &tiers.ContractError{Tier: c.Tier, Path: l.path, What: "a guard over HTTP",
				Hint: "route the lock to the strong tier, or to the readonly one"}
		}
		// Without a Timeout, the renewer only verifies the session's owner.
		_, err := b.renewer.RenewLease(ctx,
			sideband.LeaseRenewal{ID: handle.session, Password: handle.password[:], Seen: seen})
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		err = httpjson.Errorf(http.StatusServiceUnavailable,
			"this agent's member is too old to verify %s, so nothing was written: upgrade the members", handleHeader)
	} else if errors.Is(err, context.DeadlineExceeded) {
		// Only the text of the cause is kept, because a canceled read can report an unknown outcome.
		err = fmt.Errorf("verify the lock %s: %w, so nothing was written: %s", l.path,
			tiers.ErrUnavailable, err.Error())
	}
	if err != nil {
		return nil, err
	}
	return &handleGuard{l, handle.znode}, nil
}
