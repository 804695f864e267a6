package tree

import (
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/requestid"
	"github.com/strata-coord/strata/tiers"
)

// The tree remembers what became of the last txns, in the order of the log: at least outcomesKept,
// in chunks that are dropped whole. A chunk begins at a multiple of its length in the count of all
// txns ever, so that every member drops the same at the same entry.
const (
	outcomeChunk  = 1024
	outcomesKept  = 64 * outcomeChunk
	firstOutcomes = 64 // room in a fresh tree's first chunk
)

// outcome is a remembered txn.
type outcome struct {
	origin  Origin
	number  uint64
	session tiers.SessionID
	request tiers.RequestID
	zxid    tiers.Zxid
	at      int64 // milliseconds since the Unix epoch
	path    string
	code    outcomeCode
	op      uint16 // that failed
	version int32  // see tiers.Outcome.Version; not part of snapshots
}

// outcomes is the window. Entries never change.
type outcomes struct {
	chunks [][]outcome // of outcomeChunk, but the last one
	base   uint64      // how many txns came before the first one
	whole  bool        // base counts from the tree's beginning
}

// outcomeCode is an error in the window and in snapshots; the numbers never change.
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

func (w *outcomes) add(o outcome) {
	last := len(w.chunks) - 1
	if last < 0 || len(w.chunks[last]) == outcomeChunk {
		room := outcomeChunk
		if last < 0 {
			room = firstOutcomes
		}
		w.chunks = append(w.chunks, make([]outcome, 0, room))
		if len(w.chunks) > outcomesKept/outcomeChunk+1 {
			w.chunks = slices.Delete(w.chunks, 0, 1)
			w.base += outcomeChunk
		}
		last = len(w.chunks) - 1
	}
	w.chunks[last] = append(w.chunks[last], o)
}

// now is the window as it is: what is added later does not show.
func (w *outcomes) clone() outcomes {
	return outcomes{chunks: slices.Clone(w.chunks), base: w.base, whole: w.whole}
}

// oldest is the first that is remembered; nil for none.
func (w *outcomes) oldest() *outcome {
	if len(w.chunks) == 0 || len(w.chunks[0]) == 0 {
		return nil
	}
	return &w.chunks[0][0]
}

// each calls f for the newest first, until it returns false.
func (w *outcomes) each(f func(o *outcome) bool) {
	for i := len(w.chunks) - 1; i >= 0; i-- {
		for j := len(w.chunks[i]) - 1; j >= 0; j-- {
			if !f(&w.chunks[i][j]) {
				return
			}
		}
	}
}

// public is what it says to a caller.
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
