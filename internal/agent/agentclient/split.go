package agentclient

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// splitPeriod is how long a member's refusal of a splittable request also applies to later ones.
const splitPeriod = time.Second

var errSplit = fmt.Errorf("%w: the member does not accept this batch: send its requests separately",
	tiers.ErrBadArguments)

// splitter decides whether splittable reads, or writes, are refused without a round trip. See
// tiers.Txn.Splittable. Its methods may be called concurrently.
type splitter struct {
	refusedAt atomic.Pointer[time.Time]
}

func (s *splitter) refuses() bool {
	at := s.refusedAt.Load()
	return at != nil && time.Since(*at) < splitPeriod
}

// record notes the member's response to a splittable request.
func (s *splitter) record(err error) {
	if errors.Is(err, tiers.ErrBadArguments) {
		s.refusedAt.Store(new(time.Now()))
	}
}
