package confighttp

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/strata-coord/strata/coord/internal/versions"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// recheckInterval is how often a long poll reads its value without a watch event. No event reports
// a change of the ACL, or a creation and a deletion that an agent's cache has merged.
const recheckInterval = 30 * time.Second

// indexOf returns the index of a version. It is equal at all servers, and never 0, which stands for
// a path without versions. The number alone would repeat after a restore, or once the history of a
// deleted znode is discarded.
func indexOf(r *tiers.Revision) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %d", int64(r.Zxid), r.Number))
	return max(1, binary.BigEndian.Uint64(sum[:])&longpoll.IndexMask)
}

// waitIfRequested delays a long poll until its response is due. The caller then reads the value as
// for any request, so that the ACL at that time applies.
func (h *Handler) waitIfRequested(r *http.Request) error {
	poll, err := longpoll.Parse(r)
	if err != nil || poll.Wait == 0 {
		return err
	}
	if queryParam(r, "version") != "" {
		return fmt.Errorf("%w: a long poll returns the current version: omit either version or index",
			tiers.ErrBadArguments)
	}
	path := queryParam(r, "path")
	if !tiers.ValidPath(path) {
		return nil // the read explains the error
	}

	if err := h.waiting.Acquire(); err != nil {
		return err
	}
	defer h.waiting.Release()
	return h.waitForChange(r.Context(), path, poll)
}

// waitForChange blocks until the index of path differs from the client's, or the wait expires.
func (h *Handler) waitForChange(ctx context.Context, path string, poll longpoll.Options) error {
	expired := time.After(poll.Wait)

	// Set the watch before the first read, so that no change falls between them.
	tier, changed := h.cfg.Node.Tier(), notify.NewSignal()
	if err := tier.AddWatch(path, tiers.ScopePersistent, changed); err != nil {
		return err
	}
	defer tier.Unwatch(changed, path, tiers.ScopePersistent)

	for first := true; ; first = false {
		index, stale, err := h.currentIndex(ctx, path)
		if err != nil {
			return err
		}
		pause := recheckInterval
		if index != poll.Index {
			clientMayBeAhead := first && stale && poll.Index != 0
			if !clientMayBeAhead {
				return nil
			}
			pause = longpoll.CatchUpTime
		}

		select {
		case <-changed:
		case <-time.After(pause):
		case <-expired:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// currentIndex returns the index of path, and whether it was read without a quorum.
func (h *Handler) currentIndex(ctx context.Context, path string) (index uint64, stale bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	v, err := versions.ReadLatest(ctx, h.cfg.Node, tiers.Query{Path: path, Want: tiers.WantHistory})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return 0, false, err
	}
	if len(v.History) > 0 {
		index = indexOf(&v.History[0])
	}
	return index, v.Staleness > 0, nil
}
