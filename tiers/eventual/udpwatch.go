package eventual

import (
	"maps"
	"slices"
	"sync"
	"time"
)

// udpWatch finds members that respond over TCP while none of their UDP packets arrive. memberlist
// then falls back to probes over TCP, which hides the fault until those become too slow. The zero
// value is ready to use, and it is safe for concurrent use.
type udpWatch struct {
	mu     sync.Mutex
	byAddr map[string]*udpSilence // guarded by mu
}

// udpSilence is a series of syncs with a member, during which no packet has arrived from it.
type udpSilence struct {
	name        string
	first, last time.Time // first is zero if a packet has arrived since the last sync
}

// recordPacket notes a packet from addr. Behind NAT, an unknown address can belong to any member.
func (w *udpWatch) recordPacket(addr string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.byAddr[addr]; s != nil {
		s.first = time.Time{}
		return
	}
	for _, s := range w.byAddr {
		s.first = time.Time{}
	}
}

// recordSync notes a response over TCP. A gap of more than window starts a new series.
func (w *udpWatch) recordSync(name, addr string, window time.Duration) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	outdated := func(_ string, s *udpSilence) bool { return now.Sub(s.last) > window }
	s := w.byAddr[addr]
	if s == nil || outdated(addr, s) {
		if w.byAddr == nil {
			w.byAddr = make(map[string]*udpSilence)
		}
		maps.DeleteFunc(w.byAddr, outdated)
		s = new(udpSilence)
		w.byAddr[addr] = s
	}
	s.name, s.last = name, now
	if s.first.IsZero() {
		s.first = now
	}
}

// silent returns the sorted names of the members whose current series is longer than window.
func (w *udpWatch) silent(window time.Duration) (names []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.byAddr {
		if !s.first.IsZero() && s.last.Sub(s.first) > window && time.Since(s.last) < window {
			names = append(names, s.name)
		}
	}
	slices.Sort(names)
	return names
}

// udpWindow returns a time in which every member probes this one, even at memberlist's lowest rate
// of one probe in eight intervals.
func (t *Tier) udpWindow() time.Duration {
	return stallTimeout + 8*time.Duration(len(t.membership().byName))*t.cfg.ProbeInterval
}

// UDPBlocked returns the sorted names of the members that respond over TCP, but whose UDP packets
// do not reach this member. With three members, detection takes about 25 seconds.
func (t *Tier) UDPBlocked() []string { return t.gossip.transport.udp.silent(t.udpWindow()) }
