package confighttp

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/maphash"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

const (
	// maxUndecided is how many written znodes a dataWatcher reads separately. Beyond that, one read
	// of the listing is cheaper.
	maxUndecided = 64
	// undecidedTimeout limits those reads, which wait in an outage, unlike that of the listing.
	undecidedTimeout = 250 * time.Millisecond
)

// parseChanges reports whether r has the parameter changes=data.
func parseChanges(r *http.Request) (dataOnly bool, err error) {
	changes := httpinput.Param(r, "changes")
	if changes != "" && changes != "data" {
		return false, fmt.Errorf("%w: changes=%.100q: pass changes=data to ignore writes of the same data, or omit the parameter",
			tiers.ErrBadArguments, changes)
	}
	return changes == "data", nil
}

// dataIndex returns the index for changes=data: a hash of the listed paths, their creations and
// their data. It fetches large values, because each write of one has a new manifest.
func (l *listing) dataIndex(ctx context.Context) (uint64, error) {
	hash := sha256.New()
	var head []byte
	for i := range l.values {
		v := &l.values[i]
		head = binary.BigEndian.AppendUint64(head[:0], uint64(v.created))
		head = binary.BigEndian.AppendUint64(head, uint64(v.revision.Size))
		head = append(append(head, v.path...), 0)
		hash.Write(head)
		if _, chunked := large.Size(v.path, v.raw); !chunked {
			hash.Write(v.raw)
			continue
		}
		err := whileProgressing(ctx, v.path, func(ctx context.Context) error {
			return v.copyTo(ctx, hash)
		})
		if err != nil {
			return 0, err
		}
	}
	return indexOfHash(hash), nil
}

// dataWatcher is the changeWatcher for changes=data. It spares the waiting polls a read of their
// listing after each renewal.
//
// It keeps a fingerprint of each path and value in the listing that the clients have, and drops an
// event whose data has a known fingerprint. Two other kinds of writes leave the listing unchanged,
// but their events do not prove it: that of an empty value, because an event can lack its data, and
// that of an unreadable znode. The watcher therefore decides any other write by reading its znode.
// All remaining events, such as creations and deletions, end the wait.
type dataWatcher struct {
	h      *Handler
	prefix string
	seed   maphash.Seed
	wake   notify.Signal

	mu        sync.Mutex
	known     []uint64              // sorted; nil unless the index is current; guarded by mu
	undecided map[string]tiers.Zxid // the latest write of each znode to read; guarded by mu
	changed   bool                  // the listing must be read; guarded by mu
}

func (h *Handler) newDataWatcher(prefix string) *dataWatcher {
	return &dataWatcher{
		h: h, prefix: prefix, seed: maphash.MakeSeed(), wake: notify.NewSignal(),
		undecided: make(map[string]tiers.Zxid),
	}
}

func (w *dataWatcher) fingerprint(path string, raw []byte) uint64 {
	return maphash.Comparable(w.seed, [2]uint64{maphash.String(w.seed, path), maphash.Bytes(w.seed, raw)})
}

// isCurrent is an indexCheck that also records the fingerprints.
func (w *dataWatcher) isCurrent(
	ctx context.Context, prefix string, index uint64,
) (current, disputed bool, err error) {
	l, current, err := w.h.compareListing(ctx, prefix, index, true)
	var known []uint64
	if current {
		known = make([]uint64, 0, 2*len(l.values))
		for i := range l.values {
			v := &l.values[i]
			known = append(known, w.fingerprint(v.path, v.raw), maphash.String(w.seed, v.path))
		}
		slices.Sort(known)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.known = known
	return current, l.staleness > 0, err
}

// isKnown reports whether the clients' listing has this value. The caller must hold w.mu.
func (w *dataWatcher) isKnown(path string, raw []byte) bool {
	_, found := slices.BinarySearch(w.known, w.fingerprint(path, raw))
	return found
}

// isListed reports whether the clients' listing has this path. The caller must hold w.mu.
func (w *dataWatcher) isListed(path string) bool {
	_, found := slices.BinarySearch(w.known, maphash.String(w.seed, path))
	return found
}

// Notify implements tiers.Watcher.
func (w *dataWatcher) Notify(ev tiers.Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	// After a failover, an event of the prefix stands for any change below it.
	case ev.Type != tiers.NodeDataChanged, ev.Path == w.prefix, w.known == nil:
		w.changed = true
	case ev.Data != nil && w.isKnown(ev.Path, ev.Data):
		return
	case len(w.undecided) < maxUndecided:
		w.undecided[ev.Path] = ev.Zxid
	default:
		w.changed = true
	}
	w.wake.Set()
}

// WaitFor implements changeWatcher. Ignored writes do not extend the timeout, because only the
// read that follows it detects the change of an ACL.
func (w *dataWatcher) WaitFor(ctx context.Context, timeout time.Duration) error {
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for waiting.Err() == nil && w.wake.Wait(waiting) == nil {
		w.mu.Lock()
		changed, undecided := w.changed, w.undecided
		w.changed, w.undecided = false, make(map[string]tiers.Zxid)
		w.mu.Unlock()
		if changed || !w.areUnchanged(ctx, undecided) {
			break
		}
	}
	return ctxerr.Of(ctx)
}

// areUnchanged reports whether each written znode has its listed data, or is still unreadable.
func (w *dataWatcher) areUnchanged(ctx context.Context, written map[string]tiers.Zxid) bool {
	defer w.h.takeTurn(ctx)()
	ctx, cancel := context.WithTimeout(ctx, undecidedTimeout)
	defer cancel()
	tier := w.h.cfg.Node.Tier()
	for path, zxid := range written {
		view, err := tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, AtLeast: zxid})
		w.mu.Lock()
		same := err == nil && w.isKnown(path, view.Data) ||
			errors.Is(err, tiers.ErrNoAuth) && !w.isListed(path)
		w.mu.Unlock()
		if !same {
			return false
		}
	}
	return true
}
