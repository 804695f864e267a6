package agentclient

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
)

// surveyTimeout is how long a client that connects for the first time waits for its other
// configured addresses to respond, before it chooses the cluster that it will stay with.
const surveyTimeout = 500 * time.Millisecond

// connect returns a connection to a member of the client's cluster. On first contact, it chooses
// that cluster, and the client rejects all others from then on.
func (cn *connector) connect() (*protocol.Link, *protocol.Welcome, error) {
	c := cn.c
	if cluster, members := c.pin.successor(); cluster != "" {
		c.adoption.adopt(cluster, members)
	}
	l, w, err := cn.nextConnection()
	if err != nil {
		return nil, nil, err
	}
	c.adoption.candidate = ""
	if pinned, _ := c.pin.get(); pinned == "" && w.Cluster != "" {
		var chosen *protocol.Welcome
		if chosen, err = cn.chooseCluster(l.Addr, w); err == nil {
			err = c.pin.accept(chosen.Cluster, chosen.Members)
		}
		if err == nil && chosen.Cluster != w.Cluster {
			l.Fail(errWrongCluster)
			return cn.connect() // retry, now that the chosen cluster is pinned
		}
	}
	if err == nil {
		err = c.pin.accept(w.Cluster, w.Members)
	}
	if err != nil {
		l.Fail(err)
		return nil, nil, err
	}
	cn.previous = append(cn.previous[max(len(cn.previous)-1, 0):], l.Addr)
	c.logins.attach(l, w)
	return l, w, nil
}

// handOver closes l with the given cause, and makes d the client's next connection. Dialing d's
// address again would not do, because a load balancer could then choose another member.
func (cn *connector) handOver(l *protocol.Link, d *dialResult, cause error) {
	if cn.next.CompareAndSwap(nil, d) {
		cn.c.hasSpare.Store(true)
	} else {
		d.link.Fail(errUnused)
	}
	l.Fail(cause)
}

// nextConnection returns the connection that was handed over, or else dials one.
func (cn *connector) nextConnection() (*protocol.Link, *protocol.Welcome, error) {
	d := cn.next.Swap(nil)
	if d == nil {
		return cn.dialAny()
	}
	cn.c.hasSpare.Store(false)
	return d.link, d.welcome, nil
}

// closeNext closes a connection that was handed over while the client was closing.
func (cn *connector) closeNext() {
	if d := cn.next.Swap(nil); d != nil {
		cn.c.hasSpare.Store(false)
		d.link.Fail(errUnused)
	}
}

// chooseCluster decides which cluster to use on first contact, in case the configured addresses
// lead to several. It picks the one that responds at or advertises the most of them, and fails on a
// tie. The caller passes the handshake response that it has already received from addr.
func (cn *connector) chooseCluster(
	addr string, first *protocol.Welcome,
) (*protocol.Welcome, error) {
	c := cn.c
	seeds := union(c.cfg.Members)
	claims := map[string][]string{first.Cluster: append([]string{addr}, first.Members...)}
	if coversMajority(claims[first.Cluster], seeds) {
		return first, nil
	}

	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithTimeout(c.ctx, surveyTimeout)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(seeds), func(a string) bool { return a == addr })
	results := make(chan dialResult, len(others))
	for _, a := range others {
		work.Go(func() { results <- cn.probe(ctx, a, c.cfg.Dial) })
	}

	clusters := []*protocol.Welcome{first}
	for range others {
		d := <-results
		w := d.welcome
		if w == nil || w.Cluster == "" {
			continue
		}
		if claims[w.Cluster] == nil {
			clusters = append(clusters, w)
		}
		claims[w.Cluster] = union(claims[w.Cluster], w.Members, []string{d.addr})
		if coversMajority(claims[w.Cluster], seeds) {
			return w, nil
		}
	}

	// No cluster has a majority of the configured addresses.
	score := func(w *protocol.Welcome) int { return countCommon(seeds, claims[w.Cluster]) }
	slices.SortFunc(clusters, func(a, b *protocol.Welcome) int { return score(b) - score(a) })
	if len(clusters) > 1 && score(clusters[0]) == score(clusters[1]) {
		return nil, fmt.Errorf("%w: addresses %v lead to clusters %s and %s: list only one cluster",
			errWrongCluster, seeds, clusters[0].Cluster, clusters[1].Cluster)
	}
	return clusters[0], nil
}

// probe performs only the handshake with the peer at addr, and returns the peer's response.
func (cn *connector) probe(
	ctx context.Context, addr string, open func(context.Context, string) (net.Conn, error),
) dialResult {
	d := cn.dial(ctx, addr, open)
	if d.link != nil {
		d.link.Fail(errUnused)
	}
	return d
}
