package chunkgc

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/membudget"
)

// report is the immutable summary of a survey. Sizes are in bytes.
type report struct {
	history   int64     // all chunks that only replaced or deleted values need
	expiring  int64     // the part of history that no version refers to
	dropped   int64     // the part that the drop request covers
	droppable int64     // the part that a new request would cover in addition
	due       time.Time // when expiring and dropped will have been deleted
	uploads   []usage
}

// outlook returns the clause that tells a refused writer whether and when room will be made. It
// names a time only if the write is expected to fit then.
func (r *report) outlook(w membudget.Refusal, now time.Time) string {
	dropped, droppable, due := r.dropped, r.droppable, r.due
	if w.Large != nil && droppable > 0 { // the refusal itself extends the request
		dropped, droppable, due = dropped+droppable, 0, now.Add(deletionDelay)
	}
	own, others := r.splitUploads(w.Large)
	freed := dropped + r.expiring
	need, room := max(w.Growth, own.need), w.Free+freed+own.bytes+others
	var clauses []string
	add := func(format string, args ...any) { clauses = append(clauses, fmt.Sprintf(format, args...)) }
	if freed+others == 0 || room < need {
		if freed+others > 0 || need > w.Growth && room < need {
			add("waiting will not help, because the write needs about %.1f MiB, and at most %.1f MiB will be free",
				mib(need), mib(max(room, 0)))
		}
		if kept := r.history - freed; droppable > 0 {
			add("the version history keeps %.1f MiB of old large values, of which only writing a large value drops %.1f MiB",
				mib(kept), mib(droppable))
		} else if kept > 0 {
			add("the version history keeps %.1f MiB of old large values, which is within its share of the budget",
				mib(kept))
		}
		return strings.Join(clauses, "; ")
	}
	if freed > 0 {
		add("%.1f MiB of version history (old large values) will be freed within %s",
			mib(freed), minutes(due.Sub(now)))
	}
	if others > 0 {
		add("%.1f MiB of unfinished uploads will be freed within %s after they stop",
			mib(others), minutes(deletionDelay))
	}
	add("that makes room for a write of up to about %.1f MiB", mib(room))
	return strings.Join(clauses, "; ")
}

// splitUploads returns the upload to which w belongs, if any, and the memory of all others. Freeing
// a writer's own upload makes no room for it.
func (r *report) splitUploads(w *membudget.LargeWrite) (own usage, others int64) {
	for _, u := range r.uploads {
		if w != nil && u.store == w.Store && own.store == "" {
			own = u
		} else {
			others += u.bytes
		}
	}
	return own, others
}

func mib(bytes int64) float64 { return float64(bytes) / (1 << 20) }

// minutes formats d in whole minutes, rounded up.
func minutes(d time.Duration) string {
	if d <= time.Minute {
		return "a minute"
	}
	return fmt.Sprintf("%.0f minutes", math.Ceil(d.Minutes()))
}
