package fleet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"slices"
	"sync"

	"github.com/strata-coord/strata/coord/internal/peerrpc"
)

// paxosRequest is the JSON request of peerrpc.MethodPaxos, by which instances choose the first
// voters (Founders). Without Founders, it is a Paxos prepare request. With Founders, it is an
// accept request or, if Decided is set, announces the result.
type paxosRequest struct {
	Ballot   Ballot    `json:"ballot"`
	Founders []Founder `json:"founders,omitempty"`
	Decided  bool      `json:"decided,omitempty"`
}

// paxosResponse is an acceptor's response to a paxosRequest.
type paxosResponse struct {
	Name     string   `json:"name"`
	Yes      bool     `json:"yes"`
	Acceptor Acceptor `json:"vow"`
	// Cluster is set if the seed knows of a cluster, which aborts the bootstrap.
	Cluster string `json:"cluster,omitempty"`
}

// errHasCluster aborts a bootstrap because an instance knows of a cluster.
var errHasCluster = errors.New("a cluster already exists")

// propose chooses the first voters by running both phases of Paxos among the seeds (the instances
// at the Join addresses), and then notifies those voters.
func (e *exchange) propose(ctx context.Context, seeds map[string]seed, majority int) error {
	// Pick a ballot that is higher than any seen so far and includes this instance's name. Saving
	// it first ensures that no ballot is used twice.
	var ballot Ballot
	err := e.instance.dir.Update(func(s *State) bool {
		ballot = Ballot{Round: s.Acceptor.Promised.Round + 1, By: s.Name}
		return s.Acceptor.Promise(ballot)
	})
	if err != nil {
		return err
	}
	promised, err := e.poll(ctx, seeds, majority, &paxosRequest{Ballot: ballot})
	if err != nil {
		return err
	}
	founders := lastAccepted(slices.Collect(maps.Values(promised)))
	for name, s := range seeds {
		// If an instance at a Join address already runs a member, the first voters were chosen
		// earlier, even if the other instances have lost their Paxos state. Abort the bootstrap
		// unless the proposed voters include that instance.
		if s.Votes &&
			!slices.ContainsFunc(founders, func(f Founder) bool { return f.Name == name }) {
			return fmt.Errorf("instance %s is already a cluster member: %w", name, errHasCluster)
		}
	}
	if founders == nil {
		founders = chooseFounders(e.cfg.Voters, seeds, promised)
	}
	if _, err := e.poll(ctx, seeds, majority,
		&paxosRequest{Ballot: ballot, Founders: founders}); err != nil {
		return err
	}
	e.instance.log.Info("selected the initial voters", "voters", founders)
	var work sync.WaitGroup
	for _, f := range founders {
		work.Go(func() {
			err := e.callJSON(ctx, peerrpc.MethodPaxos, f.Address,
				&paxosRequest{Ballot: ballot, Founders: founders, Decided: true}, nil)
			if err != nil {
				e.instance.log.Info("failed to notify an initial voter of its selection",
					"instance", f.Name, "err", err)
			}
		})
	}
	work.Wait()
	return nil
}

// poll sends a Paxos request to all seed instances, and returns the Paxos states of those that
// agree. It returns an error unless they are a majority.
func (e *exchange) poll(
	ctx context.Context, seeds map[string]seed, majority int, q *paxosRequest,
) (map[string]Acceptor, error) {
	var mu sync.Mutex
	var work sync.WaitGroup
	yes, later := make(map[string]Acceptor), Ballot{}
	var errs []error
	for _, s := range seeds {
		work.Go(func() {
			var x paxosResponse
			err := e.callJSON(ctx, peerrpc.MethodPaxos, s.at, q, &x)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
				errs = append(errs, err)
			case x.Cluster != "":
				errs = append(errs, errHasCluster)
			case x.Yes:
				yes[x.Name] = x.Acceptor
			case later.Before(x.Acceptor.Promised):
				later = x.Acceptor.Promised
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
	// The next ballot must exceed those that the other seeds have promised.
	err := e.instance.dir.Update(func(s *State) bool { return s.Acceptor.Promise(later) })
	return nil, errors.Join(append(errs, err, fmt.Errorf("only %d seed instances agree to bootstrap, and %d are required",
		len(yes), majority))...)
}

// chooseFounders selects up to want first voters, spread over the zones, from the instances that
// answered the first phase of Paxos. It selects unhealthy instances only if all are, so that the
// cluster can report their problem. The cluster starts at a feature level that all seeds support.
func chooseFounders(
	want int, seeds map[string]seed, promised map[string]Acceptor,
) (founders []Founder) {
	names := slices.Sorted(maps.Keys(promised))
	unhealthy := func(name string) bool { return seeds[name].Problem != "" }
	if healthy := slices.DeleteFunc(slices.Clone(names), unhealthy); len(healthy) > 0 {
		names = healthy
	}
	v, level := &View{Want: want}, math.MaxInt
	for _, name := range names {
		v.Candidates = append(v.Candidates, Candidate{Name: name, Zone: seeds[name].Zone})
	}
	for name := range seeds {
		level = min(level, seeds[name].Newest)
	}
	for step := Next(v); step.Recruit != ""; step = Next(v) {
		x := seeds[step.Recruit]
		founders = append(founders, Founder{Name: x.Name, Address: x.Address, Newest: level})
		v.Voters = append(v.Voters, Voter{Name: x.Name, Zone: x.Zone})
		v.Candidates = slices.DeleteFunc(v.Candidates,
			func(c Candidate) bool { return c.Name == step.Recruit })
	}
	slices.SortFunc(founders, func(a, b Founder) int { return cmp.Compare(a.Name, b.Name) })
	return founders
}

// handlePaxos serves peerrpc.MethodPaxos.
func (e *exchange) handlePaxos(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var q paxosRequest
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, fmt.Errorf("malformed bootstrap promise: %w", err)
	}
	if q.Decided {
		return nil, e.instance.becomeFounder(q.Founders)
	}
	a := paxosResponse{Name: e.instance.name}
	if m := e.instance.Member(); m != nil {
		e.instance.recordCluster(m)
	}
	vetoed := e.bootstrap.vetoed()
	err := e.instance.dir.Update(func(s *State) bool {
		if a.Cluster = s.Cluster; a.Cluster != "" || vetoed && !s.Votes {
			return false
		}
		if len(q.Founders) == 0 {
			a.Yes = s.Acceptor.Promise(q.Ballot)
		} else {
			a.Yes = s.Acceptor.Accept(q.Ballot, q.Founders)
		}
		a.Acceptor = s.Acceptor
		return a.Yes
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(&a)
}

// becomeFounder makes this instance one of the first voters of a new cluster. It fails if the
// instance was not chosen, or already knows a cluster.
func (i *Instance) becomeFounder(founders []Founder) error {
	if !slices.ContainsFunc(founders, func(f Founder) bool { return f.Name == i.name }) {
		return fmt.Errorf("instance %s is not one of the initial voters", i.name)
	}
	return i.assign(assignment{founders: founders}, func(s *State) error {
		if s.Cluster != "" {
			return errHasCluster
		}
		s.Founders = founders
		return nil
	})
}
