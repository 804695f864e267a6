package tree

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// The tree retains the outcomes of at least the last outcomesKept transactions, in log order. They
// are stored in chunks, and the oldest chunk is evicted as a whole. Chunk boundaries depend only on
// the total number of transactions, so every member evicts the same outcomes at the same entry.
const (
	outcomeChunk  = 1024
	outcomesKept  = 64 * outcomeChunk
	firstOutcomes = 64 // initial capacity of a new tree's first chunk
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
	code    outcomeCode
	op      uint16 // index of the op that failed
	version int32  // see tiers.Outcome.Version; not part of snapshots
}

// outcomes is the sliding window of recent transaction outcomes. Its elements are immutable until
// they are evicted.
type outcomes struct {
	chunks [][]outcome // all but the last have outcomeChunk elements
	base   uint64      // number of outcomes evicted from the window
	whole  bool        // the eviction count is exact since the tree was created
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
	last := len(w.chunks) - 1
	if last < 0 || len(w.chunks[last]) == outcomeChunk {
		next := w.nextChunk(pinned)
		w.chunks = append(w.chunks, next)
		last = len(w.chunks) - 1
	}
	w.chunks[last] = append(w.chunks[last], o)
}

// nextChunk returns an empty chunk. If the window is full, it first evicts the oldest chunk, and
// reuses that unless it is pinned.
func (w *outcomes) nextChunk(pinned bool) []outcome {
	if len(w.chunks) == 0 {
		return make([]outcome, 0, firstOutcomes)
	}
	if len(w.chunks) > outcomesKept/outcomeChunk {
		evicted := w.chunks[0]
		w.chunks = slices.Delete(w.chunks, 0, 1)
		w.base += outcomeChunk
		if !pinned {
			return evicted[:0]
		}
	}
	return make([]outcome, 0, outcomeChunk)
}

// clone returns a window that shares the chunks of w. It stays valid only while all additions to w
// are pinned.
func (w *outcomes) clone() outcomes {
	return outcomes{chunks: slices.Clone(w.chunks), base: w.base, whole: w.whole}
}

// oldest returns the oldest retained outcome, or nil if the window is empty.
func (w *outcomes) oldest() *outcome {
	if len(w.chunks) == 0 || len(w.chunks[0]) == 0 {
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
	case err != nil:
		x.Fate, x.Err = tiers.FateFailed, err
	}
	return x
}
