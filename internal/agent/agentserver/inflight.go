package agentserver

import (
	"slices"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// inFlight holds an agent's incomplete transactions and ordered reads (Follow), so that later reads
// can be ordered after them. The zero value is empty. It is safe for concurrent use.
type inFlight struct {
	mu        sync.Mutex
	byNumber  map[uint64]*tiers.Pending    // guarded by mu
	bySession map[tiers.SessionID][]uint64 // request numbers, ascending; guarded by mu
}

// add records the request with number n, unless it has completed.
func (f *inFlight) add(session tiers.SessionID, n uint64, p *tiers.Pending) {
	if p.Answered() {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byNumber == nil {
		f.byNumber = make(map[uint64]*tiers.Pending)
		f.bySession = make(map[tiers.SessionID][]uint64)
	}
	f.byNumber[n] = p
	if session != 0 {
		numbers := f.bySession[session]
		i, _ := slices.BinarySearch(numbers, n)
		f.bySession[session] = slices.Insert(numbers, i, n)
	}
}

func (f *inFlight) remove(session tiers.SessionID, n uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.byNumber, n)
	numbers := f.bySession[session]
	switch i, found := slices.BinarySearch(numbers, n); {
	case !found:
	case len(numbers) == 1:
		delete(f.bySession, session)
	case i == 0:
		f.bySession[session] = numbers[1:]
	default:
		f.bySession[session] = slices.Delete(numbers, i, i+1)
	}
}

// predecessor returns the request to wait for in a read that follows request n, or nil. A request
// can complete ahead of its turn, for example a rejected write. The read then follows the latest
// earlier request of its session.
func (f *inFlight) predecessor(session tiers.SessionID, n uint64) *tiers.Pending {
	f.mu.Lock()
	defer f.mu.Unlock()
	if p := f.byNumber[n]; p != nil && !p.Answered() {
		return p
	}
	numbers := f.bySession[session]
	i, _ := slices.BinarySearch(numbers, n)
	for _, earlier := range slices.Backward(numbers[:i]) {
		if p := f.byNumber[earlier]; p != nil && !p.Answered() {
			return p
		}
	}
	return nil
}
