package confighttp

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/api/longpoll"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/tiers"
)

const (
	// recheckInterval is how often long polls read their value without a watch event. No event
	// reports a change of the ACL, or a creation and a deletion that an agent's cache has merged.
	recheckInterval = 30 * time.Second
	// The reads of long polls take one of maxTurns turns, for at most maxTurnTime; see takeTurn.
	maxTurns, maxTurnTime = 256, 250 * time.Millisecond
	// maxValueReads limits the attempts to read a current value that keeps being replaced.
	maxValueReads = 10
)

// errCheckFailed ends a shared wait. Its members then check again, because the failed read may have
// begun before some of them arrived.
var errCheckFailed = errors.New("the check of a waiting long poll has failed")

// deletionBit is set in the index of a deletion, and in no other. Servers of 0.12.0 report a missing
// znode with such an index instead of status 404. A client that passes one knows of the deletion, so
// it waits as with index 0.
const deletionBit = 1

// indexOf returns the index of a version. It is equal at all servers, and never 0, which stands for
// a missing znode. It does not depend on the version's number, which an offline agent does not
// know, and which repeats after a restore or once the history of a deleted znode is discarded.
func indexOf(r *tiers.Revision) uint64 {
	sum := sha256.Sum256(fmt.Append(nil, int64(r.Zxid)))
	index := max(2, binary.BigEndian.Uint64(sum[:])&longpoll.IndexMask&^deletionBit)
	if r.Deleted {
		index |= deletionBit
	}
	return index
}

// indexCheck reports whether index identifies the current state of path. If it does not, disputed
// reports whether another server may still consider it current, as when no quorum has confirmed the
// state. The check returns no data, so that a waiting long poll retains none.
type indexCheck func(ctx context.Context, path string, index uint64) (current, disputed bool, err error)

// pollKey identifies the long polls that get the same response. Reads have only the ACL identities
// of Config.Node, which are equal for all requests.
type pollKey struct {
	path     string
	scope    tiers.Scope // distinguishes values from listings
	index    uint64
	dataOnly bool // the listing has the parameter changes=data
}

// request is a plain read or a long poll, of a value or a listing.
//
// A long poll takes up to three steps, and shares each with the equal polls that have reached it:
//
//  1. It checks its index and the ACL. A failure therefore affects no poll that is already waiting.
//  2. If the index is current, it waits for a change, after which one read serves all those polls.
//  3. If the index is outdated or the wait expires, it reads the current state.
type request struct {
	h         *Handler
	key       pollKey
	wait      time.Duration // 0 for a plain read
	waited    bool
	isCurrent indexCheck
	prepare   func(context.Context) (body, error) // reads the response, under the ACL at that time
}

// newRequest returns the request for r, whose caller must set isCurrent and prepare.
func (h *Handler) newRequest(r *http.Request, scope tiers.Scope) (*request, error) {
	poll, err := longpoll.Parse(r)
	switch {
	case err != nil:
		return nil, err
	case poll.Wait > 0 && httpinput.Param(r, "version") != "":
		return nil, fmt.Errorf("%w: a long poll returns the current version: omit either version or index",
			tiers.ErrBadArguments)
	}
	q := &request{h: h, key: pollKey{path: httpinput.Param(r, "path"), scope: scope, index: poll.Index}}
	if tiers.ValidPath(q.key.path) { // otherwise the read explains the error
		q.wait = poll.Wait
	}
	return q, nil
}

// respond sends the response when it is due. If it returns an error, it has sent nothing, and may be
// called again, which does not repeat the wait.
func (q *request) respond(w http.ResponseWriter, r *http.Request) error {
	read := q.prepare
	if q.wait > 0 {
		read = q.poll
	}
	b, err := read(r.Context())
	if err != nil {
		return err
	}
	return b.send(w, r)
}

// respondWithCurrent is like respond, but reads again if a value is replaced during the read.
func (q *request) respondWithCurrent(w http.ResponseWriter, r *http.Request) error {
	for range maxValueReads {
		err := q.respond(w, r)
		if replaced := errors.Is(err, tiers.ErrNoRevision); !replaced {
			return err
		}
	}
	// The znode exists, so the status must not be 404.
	return fmt.Errorf("read %s: %w: a value keeps being replaced, or its chunks have been deleted: retry later",
		q.key.path, tiers.ErrUnavailable)
}

func (q *request) poll(ctx context.Context) (body, error) {
	expiry, cancel := context.WithTimeout(ctx, q.wait)
	defer cancel()

	for !q.waited {
		waits, err := q.h.checks.Do(ctx, q.key, longpoll.Work[bool]{Read: q.mustWait})
		if err != nil {
			return body{}, err
		}
		if !waits {
			break
		}
		b, err := q.h.waits.Do(expiry, q.key, longpoll.Work[body]{Wait: q.waitForChange, Read: q.share})
		q.waited = !errors.Is(err, errCheckFailed)
		if expired := err != nil && expiry.Err() != nil; q.waited && !expired {
			return b, err
		}
	}

	q.waited = true
	if err := context.Cause(ctx); err != nil {
		return body{}, err
	}
	anyIndex := q.key
	anyIndex.index = 0
	return q.h.reads.Do(ctx, anyIndex, longpoll.Work[body]{Read: q.share})
}

// share prepares the response for a number of polls.
func (q *request) share(ctx context.Context, polls int) (body, error) {
	defer q.h.takeTurn(ctx)()
	b, err := q.prepare(ctx)
	if err != nil {
		return b, err
	}
	return b.sharedBy(ctx, q.key.path, polls)
}

// mustWait reports whether the client's index is current, or may be ahead of this process.
func (q *request) mustWait(ctx context.Context, _ int) (bool, error) {
	defer q.h.takeTurn(ctx)()
	current, disputed, err := q.isCurrent(ctx, q.key.path, q.key.index)
	if err != nil || current || !disputed || q.key.index == 0 {
		return current, err
	}
	// A saved state can be much older than the client's value, so fail if the result came from one.
	_, _, err = q.isCurrent(sideband.WithholdSavedState(ctx), q.key.path, q.key.index)
	return true, err
}

// changeWatcher receives the events of a shared wait.
type changeWatcher interface {
	tiers.Watcher
	// WaitFor blocks until the index may have changed, or for the timeout. It fails if ctx is done.
	WaitFor(ctx context.Context, timeout time.Duration) error
}

// waitForChange blocks until the index of the path differs from the clients'.
func (q *request) waitForChange(ctx context.Context) error {
	key, tier := q.key, q.h.cfg.Node.Tier()
	var changed changeWatcher = notify.NewSignal()
	isCurrent := q.isCurrent
	if key.dataOnly {
		w := q.h.newDataWatcher(key.path)
		changed, isCurrent = w, w.isCurrent
	}

	// Set the watch before the first read, so that no change falls between them.
	if err := tier.AddWatch(key.path, key.scope, changed); err != nil {
		return err
	}
	defer tier.Unwatch(changed, key.path, key.scope)

	for first := true; ; first = false {
		release := q.h.takeTurn(ctx)
		current, disputed, err := isCurrent(ctx, key.path, key.index)
		release()
		if err != nil {
			return errCheckFailed
		}
		pause := recheckInterval
		if !current {
			if clientMayBeAhead := first && disputed && key.index != 0; !clientMayBeAhead {
				return nil
			}
			pause = longpoll.CatchUpTime
		}
		if err := changed.WaitFor(ctx, pause); err != nil {
			return err
		}
	}
}

// takeTurn blocks until a long poll may read, or ctx is done. One transaction can wake thousands of
// different polls, whose concurrent reads would time out and starve other requests. A turn ends
// after maxTurnTime at the latest, so that reads that wait for a quorum do not block the others.
func (h *Handler) takeTurn(ctx context.Context) (release func()) {
	select {
	case h.turns <- struct{}{}:
	case <-ctx.Done():
		return func() {}
	}
	free := sync.OnceFunc(func() { <-h.turns })
	timer := time.AfterFunc(maxTurnTime, free)
	return func() {
		timer.Stop()
		free()
	}
}

// isCurrent is the indexCheck for a single value.
func (h *Handler) isCurrent(
	ctx context.Context, path string, index uint64,
) (current, disputed bool, err error) {
	v, err := h.openCurrent(ctx, path, tiers.WantStat)
	isDeletion := index&deletionBit != 0
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return index == 0 || isDeletion, v.unconfirmed, nil
	case err != nil:
		return false, false, err
	}
	// A server of 0.12.0 reports an ephemeral znode as the deletion of its predecessor.
	return index == indexOf(&v.revision), v.unconfirmed || v.ephemeral && isDeletion, nil
}
