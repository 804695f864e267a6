package coord

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/strata-coord/strata/coord/internal/fleet"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/peernet"
)

// vowCall asks a seed to promise, or to take founders; Decided tells founders that they are.
type vowCall struct {
	Ballot   fleet.Ballot    `json:"ballot"`
	Founders []fleet.Founder `json:"founders,omitempty"`
	Decided  bool            `json:"decided,omitempty"`
}

// vowAnswer is a seed's. Cluster is the one that it has heard of: then there is nothing to found.
type vowAnswer struct {
	Name    string    `json:"name"`
	Yes     bool      `json:"yes"`
	Vow     fleet.Vow `json:"vow"`
	Cluster string    `json:"cluster,omitempty"`
}

// errHasCluster: an instance that has heard of a cluster takes no part in the making of another
// one.
var errHasCluster = errors.New("there is a cluster already")

// propose has a majority of the seeds decide for founders, and tells those.
func (n *neighbours) propose(ctx context.Context, seeds map[string]seed, majority int) error {
	// A ballot is this instance's own, and later than all that it has seen. Its vow is durable, so
	// it never uses one twice.
	var ballot fleet.Ballot
	err := n.instance.dir.update(func(s *instanceState) bool {
		ballot = fleet.Ballot{Round: s.Vow.Promised.Round + 1, By: s.Name}
		return s.Vow.Promise(ballot)
	})
	if err != nil {
		return err
	}
	promised, err := n.poll(ctx, seeds, majority, &vowCall{Ballot: ballot})
	if err != nil {
		return err
	}
	founders := fleet.Settled(slices.Collect(maps.Values(promised)))
	for name, s := range seeds {
		// A seed that runs a member proves an earlier decision, even if the other seeds have lost
		// their record of it.
		if s.Votes &&
			!slices.ContainsFunc(founders, func(f fleet.Founder) bool { return f.Name == name }) {
			return fmt.Errorf("instance %s is a member: %w", name, errHasCluster)
		}
	}
	if founders == nil {
		founders = n.chooseFounders(seeds, promised)
	}
	if _, err := n.poll(ctx, seeds, majority,
		&vowCall{Ballot: ballot, Founders: founders}); err != nil {
		return err
	}
	n.instance.log.Info("the first voters are decided", "voters", founders)
	var work sync.WaitGroup
	for _, f := range founders {
		work.Go(func() {
			err := n.ask(ctx, peerrpc.MethodPaxos, f.Address,
				&vowCall{Ballot: ballot, Founders: founders, Decided: true}, nil)
			if err != nil {
				n.instance.log.Info("a first voter does not know it yet", "instance", f.Name, "err", err)
			}
		})
	}
	work.Wait()
	return nil
}

// poll asks all seeds, and returns the vows of those that said yes: a majority. Error: there is
// none.
func (n *neighbours) poll(
	ctx context.Context, seeds map[string]seed, majority int, q *vowCall,
) (map[string]fleet.Vow, error) {
	var mu sync.Mutex
	var work sync.WaitGroup
	yes, later := make(map[string]fleet.Vow), fleet.Ballot{}
	var errs []error
	for _, s := range seeds {
		work.Go(func() {
			var x vowAnswer
			err := n.ask(ctx, peerrpc.MethodPaxos, s.at, q, &x)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				errs = append(errs, err)
			case x.Cluster != "":
				errs = append(errs, errHasCluster)
			case x.Yes:
				yes[x.Name] = x.Vow
			case later.Before(x.Vow.Promised):
				later = x.Vow.Promised
			}
		})
	}
	work.Wait()
	if slices.Contains(errs, errHasCluster) {
		return nil, errHasCluster
	}
	if len(yes) >= majority {
		return yes, nil
	}
	// The next attempt must be later than what others have promised.
	err := n.instance.dir.update(func(s *instanceState) bool { return s.Vow.Promise(later) })
	return nil, errors.Join(append(errs, err, fmt.Errorf("%d seeds agree, and %d are needed",
		len(yes), majority))...)
}

// chooseFounders returns as many of the seeds that have promised as are wanted, spread over the
// zones.
func (n *neighbours) chooseFounders(
	seeds map[string]seed, promised map[string]fleet.Vow,
) (founders []fleet.Founder) {
	v := &fleet.View{Want: n.told.Voters}
	for _, name := range slices.Sorted(maps.Keys(promised)) {
		v.Candidates = append(v.Candidates, fleet.Candidate{Name: name, Zone: seeds[name].Zone})
	}
	for step := fleet.Next(v); step.Ask != ""; step = fleet.Next(v) {
		x := seeds[step.Ask]
		founders = append(founders, fleet.Founder{Name: x.Name, Address: x.Address, Newest: x.Newest})
		v.Voters = append(v.Voters, fleet.Voter{Name: x.Name, Zone: x.Zone})
		v.Candidates = slices.DeleteFunc(v.Candidates,
			func(c fleet.Candidate) bool { return c.Name == step.Ask })
	}
	slices.SortFunc(founders, func(a, b fleet.Founder) int { return cmp.Compare(a.Name, b.Name) })
	return founders
}

// handleVow answers a seed that wants to make a cluster.
func (n *neighbours) handleVow(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var q vowCall
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("malformed vow: %w", err)
	}
	if q.Decided {
		return nil, n.instance.foundWith(q.Founders)
	}
	a := vowAnswer{Name: n.instance.cfg.Name}
	if m := n.instance.member(); m != nil {
		n.instance.recordCluster(m)
	}
	vetoed := n.founding.vetoed()
	err := n.instance.dir.update(func(s *instanceState) bool {
		if a.Cluster = s.Cluster; a.Cluster != "" || vetoed && !s.Votes {
			return false
		}
		if len(q.Founders) == 0 {
			a.Yes = s.Vow.Promise(q.Ballot)
		} else {
			a.Yes = s.Vow.Take(q.Ballot, q.Founders)
		}
		a.Vow = s.Vow
		return a.Yes
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(&a)
}

// foundWith makes this instance one of the first voters, if it is among them.
func (i *instance) foundWith(founders []fleet.Founder) error {
	if !slices.ContainsFunc(founders, func(f fleet.Founder) bool { return f.Name == i.cfg.Name }) {
		return fmt.Errorf("%s is no founder", i.cfg.Name)
	}
	return i.assign(task{founders: founders}, func(s *instanceState) error {
		if s.Cluster != "" {
			return errHasCluster
		}
		s.Founders = founders
		return nil
	})
}

// fleetPart is how an instance begins its member: it forms a cluster with the founders, or else
// waits to be taken into one.
type fleetPart struct {
	founders []fleet.Founder
	methods  map[byte]peernet.Method // by which instances reach each other
}
