package zkcompat

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// failover moves the clients of a member without a quorum to a member that has one. It exists for
// one outage, and belongs to followMode.
//
// A client tries other members only if it is disconnected, so each is disconnected once. If it
// returns, it is served on the routes that need no quorum; see leases.resume. Each silent member
// costs the client up to one session timeout, during which it has no service. Two kinds
// of evidence avoid that:
//   - The member probes the client ports of the other voters. While too many of them hang or have
//     no quorum themselves, no quorum can exist, and no client is disconnected. An unreachable port
//     proves nothing, and neither does a refused connection, which a firewall can cause.
//   - Once a client has returned from a long search, the remaining clients search one at a time. If
//     one does not return, all of them follow.
//
// A search may precede the quorum, so all clients search again when a probe first finds one.
type failover struct {
	srv    *Server
	voters []*voterProbe
	quorum int
	stop   context.CancelFunc
	work   sync.WaitGroup

	closeResolver func()

	// ruledOut is the start of the outage, or the last time at which no quorum could exist.
	ruledOut  time.Time
	found     bool                         // a probe has found a quorum during this outage
	sent      map[tiers.SessionID]struct{} // the sessions that have been disconnected
	searching map[tiers.SessionID]search   // those of them that may still return
	// nextScout is zero unless the latest long search has failed. The next one then starts at this
	// time.
	nextScout time.Time
}

// search is a disconnected client's attempt to reach another member.
type search struct {
	began   time.Time
	timeout time.Duration // of the session
}

// newFailover starts to probe the other voters. The caller must call close.
func newFailover(s *Server, now time.Time) *failover {
	ctx, stop := context.WithCancel(s.ctx)
	ctx, closeResolver := resolver.NewContext(ctx, resolver.System) // for Host.DialMember
	f := &failover{
		srv: s, stop: stop, closeResolver: closeResolver, ruledOut: now,
		sent: make(map[tiers.SessionID]struct{}), searching: make(map[tiers.SessionID]search),
	}
	if s.host.DialMember == nil {
		return f
	}
	info, voters := s.info(), 0
	for _, line := range parseServerLines(info.Membership) {
		if line.kind != "participant" {
			continue
		}
		voters++
		if line.id == strconv.FormatInt(info.ID, 10) {
			continue
		}
		p := new(voterProbe)
		f.voters = append(f.voters, p)
		if addr := line.probeAddress(); addr != "" {
			f.work.Go(func() { p.run(ctx, s.host.DialMember, addr) })
		}
	}
	if len(f.voters) > 0 {
		f.quorum = voters/2 + 1
	}
	return f
}

// close stops the probes. f may be nil.
func (f *failover) close() {
	if f != nil {
		f.stop()
		f.work.Wait()
		f.closeResolver()
	}
}

// quorumMayExist reports whether another member may be serving with a quorum.
func (f *failover) quorumMayExist() bool {
	return f.count(voterServes) > 0 || f.count(voterUnknown) >= f.quorum
}

// count returns the number of other voters that are in the given state.
func (f *failover) count(state int32) (n int) {
	for _, p := range f.voters {
		if p.state.Load() == state {
			n++
		}
	}
	return n
}

// restart forgets all searches. The next ones wait as at the start of an outage, because this
// member may be about to join the quorum.
func (f *failover) restart(now time.Time) {
	f.ruledOut, f.nextScout = now, time.Time{}
	clear(f.sent)
	clear(f.searching)
}

// step disconnects the clients whose turn has come.
func (f *failover) step(now time.Time) {
	delay := f.srv.cfg.SendOnAfter
	if !f.quorumMayExist() && !f.srv.host.MajorityOnly() {
		f.ruledOut = now
	}
	if now.Sub(f.ruledOut) < delay {
		return
	}
	// The delay also excludes the responses of voters that had yet to notice the outage.
	if !f.found && f.count(voterServes) > 0 {
		if f.found = true; len(f.sent) > 0 {
			f.restart(now)
			return
		}
	}
	conns, disconnected := f.srv.clients.list(), 0
	f.concludeSearches(conns, now)
	for _, c := range conns {
		l := c.lease.Load()
		if l == nil || c.readOnly || now.Sub(c.since) < delay {
			continue
		}
		if _, sent := f.sent[l.ID]; sent {
			continue
		}
		// A client that needs a quorum has little to lose. A lock holder also cannot return, so its
		// search would show nothing.
		if _, failed := c.out.service(); !failed && guardOf(c).deadline().IsZero() {
			if !f.nextScout.IsZero() && (len(f.searching) > 0 || now.Before(f.nextScout)) {
				continue
			}
			f.searching[l.ID] = search{now, l.Timeout}
		}
		f.sent[l.ID] = struct{}{}
		c.leave()
		disconnected++
	}
	if disconnected > 0 {
		f.srv.cfg.Logger.Info("no quorum: disconnecting ZooKeeper clients once, so that they try other members",
			"clients", disconnected)
	}
}

// concludeSearches updates nextScout from the clients that have returned or are overdue. A quick
// return shows nothing, because the client may know only this member.
func (f *failover) concludeSearches(conns []*conn, now time.Time) {
	for _, c := range conns {
		if s, ok := f.searching[c.session()]; ok && c.since.After(s.began) {
			delete(f.searching, c.session())
			if c.since.Sub(s.began) > max(s.timeout/2, f.srv.cfg.SendOnAfter) {
				f.nextScout = now.Add(s.timeout)
			}
		}
	}
	for id, s := range f.searching {
		if now.Sub(s.began) > 2*s.timeout+f.srv.cfg.SendOnAfter {
			delete(f.searching, id)
			f.nextScout = time.Time{}
		}
	}
}

// The states of a voterProbe.
const (
	voterUnknown int32 = iota
	voterServes        // the voter reaches a quorum
	voterFails         // the voter has no quorum, or accepts connections without responding
)

// voterProbeInterval is the time between probes, and after which a silent voter counts as hung.
const voterProbeInterval = time.Second

// voterProbe tracks what a client would find at another voter's client port.
type voterProbe struct{ state atomic.Int32 }

// probeAddress returns the member's client address, or "" if it publishes none.
func (l *serverLine) probeAddress() string {
	host, port, err := net.SplitHostPort(l.client)
	if err != nil {
		return ""
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _, _ = net.SplitHostPort(l.peer)
	}
	return net.JoinHostPort(host, port)
}

func (p *voterProbe) run(
	ctx context.Context, dial func(context.Context, string) (net.Conn, error), addr string,
) {
	for ok := true; ok; ok = retry.Sleep(ctx, voterProbeInterval) == nil {
		dialing, cancel := context.WithTimeout(ctx, 2*voterProbeInterval)
		nc, err := dial(dialing, addr)
		cancel()
		if err != nil {
			p.state.Store(voterUnknown)
		} else if !p.query(ctx, nc) {
			p.state.Store(voterUnknown)
			return // a proxy or a TLS port may have accepted the connection, which proves nothing
		}
	}
}

// query sends the four-letter word "isro", and reports whether a member has responded. It waits as
// long as the connection lasts, because new ones would fill a hung member's backlog.
func (p *voterProbe) query(ctx context.Context, nc net.Conn) (responded bool) {
	defer nc.Close()
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	// The newline completes a TLS record header, so that a TLS port fails instead of waiting.
	if _, err := io.WriteString(nc, "isro\n"); err != nil {
		return false
	}
	response := make([]byte, len("null"))
	_ = nc.SetReadDeadline(time.Now().Add(voterProbeInterval)) // after an error, the read fails too
	n, err := nc.Read(response)
	if errors.Is(err, os.ErrDeadlineExceeded) && nc.SetReadDeadline(time.Time{}) == nil {
		p.state.Store(voterFails)
		n, _ = nc.Read(response)
	}
	switch string(response[:n]) {
	case "rw":
		p.state.Store(voterServes)
	case "ro", "null":
		p.state.Store(voterFails)
	default:
		return false
	}
	return true
}
