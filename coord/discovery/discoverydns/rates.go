package discoverydns

import (
	"hash/maphash"
	"net"
	"net/netip"

	"golang.org/x/time/rate"
)

const (
	// defaultRate is the default limit on UDP responses per second and client. It is enough for a
	// resolver that queries thousands of services and caches each for a few seconds.
	defaultRate = 1000
	// rateBuckets is the number of rate limiters. Clients whose addresses hash to the same bucket
	// share a limit.
	rateBuckets = 1024
)

// rates limits the UDP responses per client address, because the source address of a query may be
// forged. It is safe for concurrent use.
type rates struct {
	seed maphash.Seed    // random, so that clients cannot predict which addresses share a bucket
	all  []*rate.Limiter // nil if rate limiting is disabled
}

// newRates returns a limiter that allows perSecond responses per client. A negative value disables
// the limit.
func newRates(perSecond int) *rates {
	r := &rates{seed: maphash.MakeSeed()}
	if perSecond < 0 {
		return r
	}
	for range rateBuckets {
		r.all = append(r.all, rate.NewLimiter(rate.Limit(perSecond), perSecond))
	}
	return r
}

// allow reports whether the client may receive another response. Loopback clients are not limited.
func (r *rates) allow(client net.Addr) bool {
	at := ipOf(client)
	if r.all == nil || !at.IsValid() || at.IsLoopback() {
		return true
	}
	whole := at.As16()
	if at.Is6() { // treat a whole /64 network as one client
		clear(whole[8:])
	}
	return r.all[maphash.Bytes(r.seed, whole[:])%rateBuckets].Allow()
}

// ipOf returns the IP address of a, or the zero Addr if it has none.
func ipOf(a net.Addr) netip.Addr {
	if x, ok := a.(interface{ AddrPort() netip.AddrPort }); ok {
		return x.AddrPort().Addr().Unmap().WithZone("")
	}
	return netip.Addr{}
}
