package strong

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"
)

// fitness orders voters by how well they could lead. A lower value is better.
type fitness int

const (
	healthy   fitness = iota // or not known to be unhealthy
	unhealthy                // it could lead, but might soon give up the leadership or refuse it
	unable                   // it is unreachable, or its disk or its replica is unusable
)

// successor is a voter to which the leader could hand over.
type successor struct {
	name      string
	status    *PeerStatus   // nil if the voter is unreachable
	roundTrip time.Duration // to the leader
	unhealthy bool          // according to a recent survey

	fitness fitness // set by rankSuccessors, as is reason
	reason  string
}

// rankSuccessors sorts the voters from the best successor to the worst, and gives the reason for
// each rank. It omits no voter, because a leader that must leave needs even an unhealthy successor.
//
// Among equally fit voters, it prefers the one that lacks the fewest entries up to committed, then
// one that is clearly nearer, and then the caller's order. Later entries do not count: under load,
// the voter that responds last reports the longest log, and that is the most distant one.
func rankSuccessors(voters []successor, committed uint64) []successor {
	ranked := slices.Clone(voters)
	for i := range ranked {
		switch s := &ranked[i]; {
		case s.status == nil:
			s.fitness, s.reason = unable, "it is unreachable"
		case s.status.Disk != "":
			s.fitness, s.reason = unable, s.status.Disk
		case s.unhealthy:
			s.fitness, s.reason = unhealthy, "it is stopping or unhealthy"
		default:
			s.fitness, s.reason = healthy, fmt.Sprint("it is healthy, and its log ends at ", s.status.LastIndex)
		}
	}
	slices.SortStableFunc(ranked, func(a, b successor) int {
		if a.fitness != b.fitness || a.fitness == unable {
			return cmp.Compare(a.fitness, b.fitness)
		}
		return cmp.Or(cmp.Compare(min(b.status.LastIndex, committed), min(a.status.LastIndex, committed)),
			cmp.Compare(a.roundTrip/nearerMargin, b.roundTrip/nearerMargin))
	})
	return ranked
}

// pollSuccessors returns the current state of the given voters. Their surveys are current too,
// because of elections.reportUnhealthy.
func (e *engine) pollSuccessors(ctx context.Context, names []string) []successor {
	ctx, cancel := context.WithTimeout(ctx, e.extended(5*e.cfg.Heartbeat))
	defer cancel()
	voters := make([]successor, len(names))
	var calls sync.WaitGroup
	for i, name := range names {
		calls.Go(func() {
			status, _ := e.statusOf(ctx, name) // an error counts as unreachable
			p := e.view.get(name)
			voters[i] = successor{name: name, status: status, roundTrip: p.minRoundTrip.Get(),
				unhealthy: !p.survey.healthy && time.Since(p.survey.at) <= surveyLifetime}
		})
	}
	calls.Wait()
	return voters
}
