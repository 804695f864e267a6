package zkcompat

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// clients tracks a server's open connections and enforces the connection limits.
type clients struct {
	srv *Server // constant

	mu    sync.Mutex
	conns map[*conn]struct{}     // guarded by mu
	from  map[netip.Addr]*origin // guarded by mu
	// secondFDs counts the duplicate file descriptors in use for slow clients; see the secondFD
	// method. It is guarded by mu.
	secondFDs int
	closed    bool // new connections are rejected; guarded by mu
}

// origin counts the connections from one IP address. clients.mu guards n.
type origin struct {
	n      int
	caller []tiers.Identity // the ip identity that those connections share; immutable
}

func (a *clients) init(s *Server) {
	a.srv = s
	a.conns, a.from = make(map[*conn]struct{}), make(map[netip.Addr]*origin)
}

// count returns how many connections are open.
func (a *clients) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.conns)
}

// leave starts a graceful close of all connections, and returns their number.
func (a *clients) leave() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	for c := range a.conns {
		c.leave()
	}
	return len(a.conns)
}

// close rejects new connections and starts a graceful close of the existing ones. again reports
// whether close had already been called.
func (a *clients) close() (again bool) {
	a.mu.Lock()
	again, a.closed = a.closed, true
	a.mu.Unlock()
	a.leave()
	return again
}

// errFull indicates that the server has reached Config.MaxConnections, or that its shared budget of
// file descriptors is exhausted.
var errFull = errors.New("connection limit reached")

// list returns the open connections.
func (a *clients) list() []*conn {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.AppendSeq(make([]*conn, 0, len(a.conns)), maps.Keys(a.conns))
}

// all returns the open connections, oldest first.
func (a *clients) all() []*conn {
	cs := a.list()
	slices.SortFunc(cs, func(x, y *conn) int { return x.since.Compare(y.since) })
	return cs
}

// add registers a new connection and gives it the identity of its IP address. It returns an error
// if a connection limit is reached or the server is closing.
func (a *clients) add(c *conn) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.closed:
		return errLeaving
	case a.srv.cfg.MaxConnections > 0 && len(a.conns) >= a.srv.cfg.MaxConnections:
		return fmt.Errorf("%w: %d connections are open: reduce client connections, add members, or raise the connection and open-file limits", errFull, len(a.conns))
	}
	o := a.from[c.remote]
	switch {
	case o != nil && a.srv.cfg.MaxPerAddress > 0 && o.n >= a.srv.cfg.MaxPerAddress:
		return fmt.Errorf("per-address limit reached: %d connections from %v are open: close some, or raise the limit", o.n,
			c.remote)
	case a.srv.host.Descriptors != nil && !a.srv.host.Descriptors.TryAcquire(1):
		return fmt.Errorf("%w: %d connections are open, and other clients use the remaining file descriptors: add members, or raise the open-file limit", errFull, len(a.conns))
	case o == nil:
		o = &origin{caller: []tiers.Identity{identity.Address(c.remote.String())}}
		a.from[c.remote] = o
	}
	o.n++
	a.conns[c] = struct{}{}
	c.out.caller = o.caller
	if c.stream == nil {
		a.srv.work.Add(1) // no goroutine tracks this connection; remove calls Done
	}
	return nil
}

// remove unregisters a closed connection and releases its memory account.
func (a *clients) remove(c *conn) {
	a.srv.memory.closeAccount(c)
	a.mu.Lock()
	defer a.mu.Unlock()
	if c.stream == nil {
		defer a.srv.work.Done()
	}
	if _, there := a.conns[c]; !there {
		return // the connection was replaced by a stream
	}
	delete(a.conns, c)
	if a.srv.host.Descriptors != nil {
		a.srv.host.Descriptors.Release(1)
	}
	if o := a.from[c.remote]; o.n == 1 {
		delete(a.from, c.remote)
	} else {
		o.n--
	}
}

// secondFD reserves a duplicate file descriptor for blocking writes to a slow client. Connections
// and duplicates together may exceed MaxConnections only by the fraction 1/secondFDShare, which
// leaves descriptors for the rest of the process.
func (a *clients) secondFD() (release func(), err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if maxConns := a.srv.cfg.MaxConnections; maxConns > 0 &&
		len(a.conns)+a.secondFDs >= maxConns+maxConns/secondFDShare+1 {
		return nil, errTooSlow
	}
	a.secondFDs++
	return func() {
		a.mu.Lock()
		a.secondFDs--
		a.mu.Unlock()
	}, nil
}

const secondFDShare = 8

// replace registers c in place of old. It returns false if the server is closing.
func (a *clients) replace(old, c *conn) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return false
	}
	delete(a.conns, old)
	a.conns[c] = struct{}{}
	c.out.caller = old.out.caller
	return true
}
