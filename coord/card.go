package coord

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
)

// card is what instances of a fleet tell each other: the one that calls, and the one that answers.
// Fields may be added.
type card struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Zone    string `json:"zone,omitempty"`
	// Newest is the highest level that its program can follow.
	Newest int `json:"newest"`
	// Cluster that it has heard of; empty: none.
	Cluster string `json:"cluster,omitempty"`
	// Votes: it runs a member, or is about to. Leaves: it is stopping.
	Votes  bool `json:"votes,omitempty"`
	Leaves bool `json:"leaves,omitempty"`
	// Remaining is the time for which a stopping instance still waits for its handover.
	Remaining time.Duration `json:"remaining,omitempty"`
	// Stays announces a halt: all voters stop and keep their votes. Missing is halt.missing.
	Stays   bool     `json:"stays,omitempty"`
	Missing []string `json:"missing,omitempty"`
	// Members are the addresses where the cluster's members are, as far as it knows; Leader is that
	// of the one that leads.
	Members []string `json:"members,omitempty"`
	Leader  string   `json:"leader,omitempty"`

	// What follows is in the answer of a leader alone. Again is when it wants to hear from the
	// caller next; 0: this is no leader.
	Again time.Duration `json:"again,omitempty"`
	// Out is set if the caller has no vote. Released additionally guarantees that its removal is
	// committed; leaders of release 0.2.0 never set it.
	Out      bool `json:"out,omitempty"`
	Released bool `json:"released,omitempty"`
	// Peers lists the addresses of the running instances. Only members receive it.
	Peers []string `json:"peers,omitempty"`
}

const (
	// callEvery is how often an instance tries to reach the leader while it reaches none.
	callEvery = 500 * time.Millisecond
	// maxMembers bounds the addresses that an instance remembers.
	maxMembers = 64
)

// neighbours is what an instance knows of its fleet, and how it learns that. It reports to the
// leader, which chooses the voters among those that do.
type neighbours struct {
	instance *instance
	told     *Config // of the instance

	founding founding

	mu     sync.Mutex
	leader string // its address; guarded by mu; empty: not known
}

// members returns where members of the cluster may be.
func (n *neighbours) members() []string {
	last := n.instance.dir.get().Members
	m := n.instance.member()
	if m == nil {
		return last
	}
	now := m.roster.LiveAddresses()
	if len(now) > 1 || len(last) == 0 {
		return now
	}
	return append(now, last...) // it may have found nobody yet
}

// card is this instance's own.
func (n *neighbours) card() card {
	state := n.instance.dir.get()
	c := card{
		Name: state.Name, Address: n.instance.cfg.Advertise, Zone: n.told.Zone,
		Newest: int(membership.CurrentRelease().Newest), Cluster: state.Cluster, Votes: state.Votes,
		Members: n.members(),
	}
	n.mu.Lock()
	c.Leader = n.leader
	n.mu.Unlock()
	c.Remaining, c.Leaves = n.instance.handover.remaining()
	if h := n.instance.handover.halted(); h != nil {
		c.Stays, c.Missing = true, h.missing
	}
	if m := n.instance.member(); m != nil {
		if !m.strong.Untouched() { // the log takes precedence: Recover changes the cluster ID
			c.Cluster = m.affiliation.ClusterID()
		}
		if name, addr := m.strong.Leader(); name != "" {
			if now, ok := m.roster.Address(name); ok {
				addr = now
			}
			c.Leader = addr
		}
	}
	return c
}

// handleCard answers another instance.
func (n *neighbours) handleCard(_ context.Context, _ net.Addr, body []byte) ([]byte, error) {
	var x card
	if err := json.Unmarshal(body, &x); err != nil {
		return nil, fmt.Errorf("malformed card: %w", err)
	}
	n.hear(&x)
	me := n.card()
	if v := n.instance.now(); v != nil {
		v.steward.note(&x, &me)
	}
	return json.Marshal(&me)
}

// hear learns from a card of the same cluster, or of the first one that there is.
func (n *neighbours) hear(x *card) {
	if x.Cluster == "" {
		return
	}
	if v := n.instance.now(); v != nil {
		if x.Cluster != cmp.Or(v.member.affiliation.ClusterID(), n.instance.dir.get().Cluster) {
			return
		}
		if x.Stays {
			n.instance.handover.setHalt(x.Missing)
		}
		if len(x.Peers) > 0 {
			v.steward.inherit(x.Peers)
		}
		return
	}
	members := x.Members[:min(len(x.Members), maxMembers)]
	news := false
	err := n.instance.dir.update(func(s *instanceState) bool {
		same := s.Cluster == x.Cluster && len(members) > 0
		// Only members know the members of now.
		news = s.Cluster == "" || same && x.Votes && !slices.Equal(s.Members, members)
		if news {
			s.Cluster, s.Members = x.Cluster, members
		}
		return news
	})
	if err != nil {
		n.instance.log.Warn("could not note where the cluster's members are", "err", err)
	}
}

// call shows this instance's card at an address, and returns that of whoever is there.
func (n *neighbours) call(ctx context.Context, addr string) (card, error) {
	me := n.card()
	var x card
	err := n.ask(ctx, peerrpc.MethodStatus, addr, &me, &x)
	if err == nil {
		n.hear(&x)
	}
	return x, err
}

// ask makes one call to another instance, in JSON.
func (n *neighbours) ask(ctx context.Context, method byte, addr string, q, answer any) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	b, err := peerrpc.Call(ctx, n.instance.dialer, method, addr, body)
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(b, answer)
}

// run reports to the leader, and while there is no cluster helps to make one, until ctx ends.
func (n *neighbours) run(ctx context.Context) {
	for ctx.Err() == nil {
		again := n.report(ctx).Again
		if again == 0 {
			again = callEvery
			if n.instance.dir.get().Cluster == "" && n.instance.member() == nil {
				n.found(ctx)
			}
		}
		select {
		case <-ctx.Done():
		case <-time.After(again/2 + rand.N(again)):
		}
	}
}

// report sends this instance's card to the leader and returns the response. It returns the zero
// card if no leader is reachable.
func (n *neighbours) report(ctx context.Context) card {
	me := n.card()
	if v := n.instance.now(); v != nil && v.member.strong.Leads() {
		reply := card{Cluster: me.Cluster}
		v.steward.note(&me, &reply)
		return reply
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		tried  sync.Map
		once   sync.Once
		leader string
		reply  card
	)
	follow := func(addr string) {
		for range maxTries {
			if _, seen := tried.LoadOrStore(addr, true); seen || addr == "" {
				return
			}
			x, err := n.call(ctx, addr)
			if err != nil {
				return
			}
			if x.Again > 0 {
				once.Do(func() { leader, reply = addr, x })
				cancel()
				return
			}
			addr = x.Leader
		}
	}
	// The last known leader gets a head start. The other addresses are tried concurrently, because
	// after a scale-down most of them may time out.
	headStart, failed := context.WithTimeout(ctx, callEvery)
	var work sync.WaitGroup
	work.Go(func() {
		defer failed()
		follow(me.Leader)
	})
	if <-headStart.Done(); ctx.Err() == nil {
		work.Go(func() { forEachAddress(ctx, sampleAddresses(me.Members), follow) })
		forEachAddress(ctx, sampleAddresses(n.instance.seeds.resolve(ctx).addrs), follow)
	}
	work.Wait()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.leader = leader
	return reply
}

// maxTries limits the members, the seeds and the consecutive redirects that one report tries.
const maxTries = 8

// sampleAddresses returns up to maxTries random elements of addrs.
func sampleAddresses(addrs []string) []string {
	addrs = slices.Clone(addrs)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return addrs[:min(len(addrs), maxTries)]
}
