package agentclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/wire"
)

const (
	// dialStagger is the delay before the next address is dialed in parallel.
	dialStagger = 150 * time.Millisecond
	// dialTimeout limits one attempt, including the handshake. A slow link extends it.
	dialTimeout = 3 * time.Second
)

// dialResult is the result of one connection attempt.
type dialResult struct {
	addr    string
	link    *protocol.Link
	welcome *protocol.Welcome // set even if the member declined; nil if no Welcome arrived
	err     error
	// siblings are other addresses to try in the next round; see siblingsOf.
	siblings []string
}

// ownWelcome returns the peer's response, or nil if there is none or it is from another cluster.
func (d *dialResult) ownWelcome() *protocol.Welcome {
	if errors.Is(d.err, errWrongCluster) {
		return nil
	}
	return d.welcome
}

// dialAny dials the known addresses and returns a connection to one member. It accepts a member
// without a quorum only if no better one responds. A client that only reads chunks of large values
// avoids the leader in the same way.
func (cn *connector) dialAny() (*protocol.Link, *protocol.Welcome, error) {
	c := cn.c
	cn.responses = make(responses)
	ctx, cancel := context.WithCancel(c.ctx)
	_, pinned := c.pin.get()
	addrs := union(cn.candidates(), pinned, cn.siblings) // not yet dialed
	cn.siblings = nil
	known := slices.Clone(addrs)
	if len(addrs) == 0 {
		cancel()
		return nil, nil, errNotConnected
	}
	results := make(chan dialResult)
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	next := func() {
		addr := addrs[0]
		addrs = addrs[1:]
		work.Go(func() {
			begun := time.Now()
			d := cn.dial(ctx, addr, c.cfg.Dial)
			if d.err != nil && (d.ownWelcome() != nil || time.Since(begun) >= dialTimeout) {
				d.siblings = c.siblingsOf(ctx, addr)
			}
			select {
			case results <- d:
			case <-ctx.Done():
				if d.link != nil {
					d.link.Fail(errUnused)
				}
			}
		})
	}
	var errs []error
	var failed []dialResult
	var second *dialResult
	defer c.hasSpare.Store(false)
	next()
	for under := 1; under > 0; {
		var more <-chan time.Time
		if len(addrs) > 0 {
			more = time.After(dialStagger)
		}
		select {
		case d := <-results:
			under--
			cn.responses[d.addr] = d.ownWelcome()
			// Follow a redirect, and look beyond a member without a quorum. A relay does the latter
			// on behalf of its agents.
			if w := d.ownWelcome(); w != nil && (d.err != nil || w.Alone && !w.Relayed) {
				for _, a := range w.Members {
					if !slices.Contains(known, a) {
						known = append(known, a)
						addrs = append(addrs, a)
					}
				}
			}
			switch {
			case d.err != nil:
				errs = append(errs, fmt.Errorf("%s: %w", d.addr, d.err))
				failed = append(failed, d)
				cn.siblings = append(cn.siblings, d.siblings...)
				c.adoption.logMismatch(&d)
				if errors.Is(d.err, peernet.ErrNoWayUp) {
					cn.partitioned = append(cn.partitioned, d.addr)
				}
			case !d.welcome.Alone && !(d.welcome.Leads && c.chunksOnly):
				if second != nil {
					second.link.Fail(errUnused)
				}
				return d.link, d.welcome, nil
			case second == nil:
				second = &d
				c.hasSpare.Store(true)
			case cn.isMoreCurrent(&d, second):
				second.link.Fail(errUnused)
				second = &d
			default:
				d.link.Fail(errUnused)
			}
			if len(addrs) > 0 {
				next()
				under++
			}
		case <-more:
			next()
			under++
		case <-c.ctx.Done():
			return nil, nil, c.ctx.Err()
		}
	}
	if second != nil {
		return second.link, second.welcome, nil
	}
	if c.adoption.consider(failed) {
		return cn.dialAny()
	}
	return nil, nil, errors.Join(errs...)
}

// isMoreCurrent reports whether a is a better choice than b, if neither is ideal. The member that
// the client used last has its sessions and all that it has seen. Of the others, the one that lost
// its quorum later has more.
func (cn *connector) isMoreCurrent(a, b *dialResult) bool {
	last := cn.previous[max(len(cn.previous)-1, 0):]
	switch {
	case a.welcome.Alone != b.welcome.Alone:
		return b.welcome.Alone
	case slices.Contains(last, b.addr):
		return false
	}
	return slices.Contains(last, a.addr) || a.welcome.Zxid > b.welcome.Zxid
}

// ErrNotServing matches the error of a connection attempt that a member answered but declined, for
// example because its cluster is still forming.
var ErrNotServing = errors.New("the member is not serving agents")

// ErrOldRelease is the error of a connection attempt to a member or relay whose release is not
// supported. The client keeps dialing, because that process may be about to be upgraded.
var ErrOldRelease = errors.New("the member or relay runs Strata 0.11.0 or earlier: upgrade members and relays before their agents and commands")

var errUnused = errors.New("closed a spare connection because the agent connected to another member")

// dial connects to addr with the given dial function and performs the handshake. Every connection
// of a client is made here, and fails if the peer belongs to a different cluster than the one that
// the client is restricted to.
func (cn *connector) dial(
	ctx context.Context, addr string, open func(context.Context, string) (net.Conn, error),
) dialResult {
	ctx, cancel := peernet.WithDialTimeout(ctx, dialTimeout)
	defer cancel()
	if cn.c.sessions.hasRunningLease() {
		ctx = peernet.WithPriority(ctx)
	}
	conn, err := open(ctx, addr)
	if err != nil {
		return dialResult{addr: addr, err: err}
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	l := protocol.NewLink(conn, protocol.ClientBuffer)
	l.Addr = addr
	l.Unlimited = true
	begun := time.Now()
	w, err := handshake(l, protocol.Hello{
		Release: cn.c.cfg.Release, Pieces: cn.c.chunksOnly, DelaysReceipts: true,
		Local: conn.LocalAddr().String(), Priority: peernet.HasPriority(ctx),
	})
	l.RoundTrip.Store(int64(time.Since(begun)))
	if err == nil && !stop() {
		err = ctxerr.Of(ctx)
	}
	if err == nil {
		// A response that redirects the client to other addresses has an error and no cluster ID to
		// verify. The cluster ID is checked when those addresses are dialed.
		if err = w.Err.Decode(); err != nil {
			err = protocol.WithCause(err, ErrNotServing)
		}
		if err == nil || w.Cluster != "" {
			err = cmp.Or(cn.c.pin.verify(w.Cluster), err)
		}
	}
	if err == nil && !w.Splits {
		err = ErrOldRelease
	}
	if err == nil && cn.isStale(w) {
		err = errStaleMember
	}
	if err != nil {
		l.Fail(err)
		return dialResult{addr: addr, welcome: w, err: err}
	}
	l.Instance = w.Instance
	l.ReportProgress = true // on a very slow link, the receipts for whole parts are too rare
	return dialResult{addr: addr, link: l, welcome: w}
}

var errStaleMember = errors.New("the member has no quorum and has missed writes that this agent has cached: start another member")

// isStale reports whether a member has missed eventual writes that the cache has, and has no quorum
// from which to fetch them. Its reads and events would remove running instances from the listings,
// so the client is better off without a member.
func (cn *connector) isStale(w *protocol.Welcome) bool {
	newest := cn.c.newestCached.Load()
	return w.SyncedThrough != 0 && newest != nil && int64((*newest)(w.Instance)) > w.SyncedThrough
}

// handshake sends h on a new connection and returns the response.
func handshake(l *protocol.Link, h protocol.Hello) (*protocol.Welcome, error) {
	b, err := protocol.AppendMessage(nil,
		&protocol.Message{Kind: protocol.KindHello, Body: protocol.Values(&h)})
	if err == nil {
		err = l.Flush(b)
	}
	if err != nil {
		return nil, err
	}
	f, err := l.Read()
	if err != nil {
		return nil, fmt.Errorf("no handshake response from the member: %w", err)
	}
	w := new(protocol.Welcome)
	return w, wire.Unmarshal(f.Body, w)
}

// candidates returns the addresses to dial in random order, except that configured relays come
// first, and the members that the client has just left come last.
func (cn *connector) candidates() (addrs []string) {
	c := cn.c
	cn.partitioned = nil
	_, learnt := c.Whereabouts()
	c.rpc.mu.Lock()
	relays := cn.hasRelays
	c.rpc.mu.Unlock()
	first := 0
	addrs = union(c.cfg.Members)
	if relays {
		shuffle(addrs)
		first = len(addrs)
	}
	addrs = union(addrs, learnt, c.findMembers())
	shuffle(addrs[first:])
	slices.SortStableFunc(addrs[first:], func(a, b string) int {
		return slices.Index(cn.previous, a) - slices.Index(cn.previous, b)
	})
	return addrs
}

// findMembers returns the result of Config.Find, if that is set.
func (c *Client) findMembers() []string {
	if c.cfg.Find == nil {
		return nil
	}
	return c.cfg.Find()
}

func shuffle(addrs []string) {
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
}
