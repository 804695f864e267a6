package tree

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/tiers"
)

// The tree retains the outcomes of recent transactions in log order, within two limits:
//
//   - When it has outcomesKept+outcomeChunk outcomes, it evicts outcomeChunk of them.
//   - When their paths exceed maxOutcomePaths, it evicts outcomes until evictedOutcomePaths are free.
//
// It always evicts the oldest. A lookup relies on that: it reports a missing write as not applied
// only if an earlier outcome is still retained. No log entry's result depends on the outcomes, so
// members of different releases may retain different ones.
const (
	outcomeChunk  = 1024
	outcomesKept  = 64 * outcomeChunk
	firstOutcomes = 64 // initial capacity of a new tree's first chunk

	maxOutcomePaths     = 32 << 20
	evictedOutcomePaths = 1 << 20
)

// outcome records the result of one transaction.
type outcome struct {
	origin  Origin
	number  uint64
	session tiers.SessionID
	request tiers.RequestID
	zxid    tiers.Zxid
	at      int64 // commit time in Unix milliseconds
	path    string
	op      uint16 // index of the op that failed
	code    outcomeCode

	// The following fields are not part of snapshots.
	exhausted bool  // the error was errSequenceExhausted
	version   int32 // see tiers.Outcome.Version
}

// outcomes is the sliding window of recent transaction outcomes. Its elements are immutable until
// they are evicted.
type outcomes struct {
	chunks    [][]outcome // each has at least one and at most outcomeChunk elements
	size      int
	pathBytes int
	// base is 0 until an outcome is evicted. Snapshots store it, and readers require a multiple of
	// outcomeChunk, so it counts only the evictions by number exactly.
	base  uint64
	whole bool // the window has existed since the tree was created
}

// outcomeCode is an index into outcomeErrors. The codes are stored in snapshots and must not
// change.
type outcomeCode uint8

var outcomeErrors = []error{
	0: nil, 1: tiers.ErrNoNode, 2: tiers.ErrNodeExists, 3: tiers.ErrNotEmpty,
	4: tiers.ErrBadVersion, 5: tiers.ErrNoAuth, 6: tiers.ErrInvalidACL, 7: tiers.ErrEphemeral,
	8: tiers.ErrBadArguments, 9: tiers.ErrQuotaExceeded, 10: tiers.ErrSessionExpired,
	11: tiers.ErrSessionMoved, 12: tiers.ErrSealed, 13: errOther,
}

var errOther = errors.New("refused")

func codeOf(err error) outcomeCode {
	if err == nil {
		return 0
	}
	for i, e := range outcomeErrors {
		if e != nil && errors.Is(err, e) {
			return outcomeCode(i)
		}
	}
	return outcomeCode(len(outcomeErrors) - 1)
}

// add appends o to the window. pinned must be true while a clone of w is in use.
func (w *outcomes) add(o outcome, pinned bool) {
	if o.code != 0 { // clients return the path of a successful outcome after a failover
		o.path = clip.Text(o.path)
	}

	var spare []outcome
	if w.size == outcomesKept+outcomeChunk {
		spare = w.evict(outcomesKept, maxOutcomePaths)
		w.base += outcomeChunk
	}
	if w.size > 0 && w.pathBytes+len(o.path) > maxOutcomePaths {
		w.evict(w.size, maxOutcomePaths-evictedOutcomePaths-len(o.path))
		w.base = max(w.base, outcomeChunk)
	}

	switch n := len(w.chunks); {
	case n == 0:
		w.chunks = append(w.chunks, make([]outcome, 0, firstOutcomes))
	case len(w.chunks[n-1]) < outcomeChunk:
	case spare != nil && !pinned:
		clear(spare)
		w.chunks = append(w.chunks, spare[:0])
	default:
		w.chunks = append(w.chunks, make([]outcome, 0, outcomeChunk))
	}
	last := &w.chunks[len(w.chunks)-1]
	*last = append(*last, o)
	w.size++
	w.pathBytes += len(o.path)
}

// evict removes the oldest outcomes until the window is within both limits, or empty. It returns a
// chunk that it has removed, if any. It modifies no chunk, because a clone may share them.
func (w *outcomes) evict(maxSize, maxPathBytes int) (removed []outcome) {
	for len(w.chunks) > 0 {
		first, n := w.chunks[0], 0
		for ; n < len(first) && (w.size > maxSize || w.pathBytes > maxPathBytes); n++ {
			w.size--
			w.pathBytes -= len(first[n].path)
		}
		if n < len(first) {
			if n > 0 {
				w.chunks[0] = slices.Clone(first[n:]) // the original retains the evicted paths
			}
			break
		}
		removed = first
		w.chunks = slices.Delete(w.chunks, 0, 1)
	}
	return removed
}

// clone returns a window that shares the chunks of w. It stays valid only while all additions to w
// are pinned.
func (w *outcomes) clone() outcomes {
	c := *w
	c.chunks = slices.Clone(w.chunks)
	return c
}

// oldest returns the oldest retained outcome, or nil if the window is empty.
func (w *outcomes) oldest() *outcome {
	if len(w.chunks) == 0 {
		return nil
	}
	return &w.chunks[0][0]
}

// each calls f for each outcome, newest first, until f returns false.
func (w *outcomes) each(f func(o *outcome) bool) {
	for i := len(w.chunks) - 1; i >= 0; i-- {
		for j := len(w.chunks[i]) - 1; j >= 0; j-- {
			if !f(&w.chunks[i][j]) {
				return
			}
		}
	}
}

// public converts o to the exported type.
func (o *outcome) public() tiers.Outcome {
	_, request, _ := requestid.Split(o.request)
	x := tiers.Outcome{
		Fate: tiers.FateApplied, Write: o.origin.write(o.number),
		Session: o.session, Request: request,
		Zxid: o.zxid, Time: time.UnixMilli(o.at), Path: o.path, Op: int(o.op), Version: o.version,
	}
	switch err := outcomeErrors[o.code]; {
	case errors.Is(err, tiers.ErrSealed):
		x.Fate = tiers.FateNever
	case o.exhausted:
		x.Fate, x.Err = tiers.FateFailed, errSequenceExhausted
	case err != nil:
		x.Fate, x.Err = tiers.FateFailed, err
	}
	return x
}
