package strong

import "time"

const (
	// firstRelocationDelay is the back-off after one relocation. It doubles with each further one,
	// up to maxRelocationDoublings times, which is about an hour.
	firstRelocationDelay   = 2 * time.Minute
	maxRelocationDoublings = 5
	// relocationMemory is how long after the end of its back-off a relocation is forgotten.
	relocationMemory = 10 * time.Minute
)

// relocation records an attempt of placement to move the leadership, and delays the next one. The
// zero value means that there was none recently.
//
// The delay starts at the handover, so it has no effect if the new leader stays for longer. Any
// voter can succeed a leader that fails sooner. Members therefore include the latest relocation in
// their surveys, from which the next leader adopts it.
type relocation struct {
	term  uint64 // the term of the leader that handed over
	count int    // the number of consecutive relocations, including this one
	at    time.Time
}

func (r relocation) delay() time.Duration {
	return firstRelocationDelay << min(max(r.count-1, 0), maxRelocationDoublings)
}

// blocks reports whether the leader of term must not relocate yet. A single relocation does not
// block the leader that it has installed, because it has not failed.
func (r relocation) blocks(term uint64, now time.Time) bool {
	if r.count == 0 || r.count == 1 && term == r.term+1 {
		return false
	}
	return now.Sub(r.at) < r.delay()
}

func (r relocation) expired(now time.Time) bool { return now.Sub(r.at) > r.delay()+relocationMemory }

func (r relocation) supersedes(old relocation) bool {
	return r.term > old.term || r.term == old.term && r.count > old.count
}
