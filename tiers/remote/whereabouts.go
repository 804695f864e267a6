package remote

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/wire"
)

// whereabouts tells an agent where members are, and of which cluster, whenever that has changed.
// All that it knew from its hello may be gone when it needs another one.
type whereabouts struct {
	_msgpack struct{} `msgpack:",as_array"`
	Members  []string
	Cluster  string
	// Cut: no majority is in reach of this member. Those of before this field say nothing of it.
	Cut bool
}

func (s *Server) whereabouts() (w whereabouts) {
	if s.host.Members != nil {
		w.Members = s.host.Members()
	}
	if s.host.Cluster != nil {
		w.Cluster = s.host.Cluster()
	}
	w.Cut = s.host.Alone != nil && s.host.Alone()
	return w
}

// tellEvery is how often a member looks whether there is anything new.
const tellEvery = 2 * time.Second

// tellWhereabouts keeps the agents informed until Close. last is what they know.
func (s *Server) tellWhereabouts(last whereabouts) {
	tick := time.NewTicker(tellEvery)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		now := s.whereabouts()
		if now.Cluster == last.Cluster && now.Cut == last.Cut &&
			slices.Equal(now.Members, last.Members) {
			continue
		}
		last = now
		s.tell(message{kind: kindWhereabouts, bytes: 32 * len(now.Members), body: func() []any {
			return []any{&now}
		}})
	}
}

// where is what a client knows of the whereabouts.
type where struct {
	mu      sync.Mutex
	members []string // addresses; guarded by mu
	cut     bool     // it has no majority, as it said last; guarded by mu
	cluster string   // of the member that was reached last; empty: not known. Guarded by mu
}

// hear takes in what a member tells.
func (w *where) hear(body []byte, pin *clusterPin) error {
	var now whereabouts
	if err := wire.Unmarshal(body, &now); err != nil {
		return err
	}
	if err := pin.accept(now.Cluster, now.Members); err != nil {
		return err
	}
	w.learn(now.Members, now.Cut)
	w.meet(now.Cluster)
	return nil
}

func (w *where) learn(members []string, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.members, w.cut = members, cut
}

// meet records the cluster of a verified peer.
func (w *where) meet(cluster string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if cluster != "" {
		w.cluster = cluster
	}
}

// Whereabouts returns the cluster whose member was reached last, and the addresses of its members,
// as far as they are known. Nobody may change the list.
func (c *Client) Whereabouts() (cluster string, members []string) {
	c.where.mu.Lock()
	defer c.where.mu.Unlock()
	return c.where.cluster, c.where.members
}

// Alone tells that no majority was in reach of the member that serves this client, or did so last,
// when it was heard; or of that which feeds the relay on the way.
func (c *Client) Alone() bool {
	c.mu.Lock()
	near := c.way.near
	c.mu.Unlock()
	c.where.mu.Lock()
	defer c.where.mu.Unlock()
	return c.where.cut || near != nil && near.cut.Load()
}

// HostOf returns where c is for the member that was reached last: the address of its host, or of
// the relay between them. Invalid: not known.
func HostOf(c *Client) netip.Addr {
	if at := c.from.Load(); at != nil {
		return *at
	}
	return netip.Addr{}
}
