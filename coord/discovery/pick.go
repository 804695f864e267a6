package discovery

import (
	"fmt"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/selection"
)

// ErrNoInstance is returned by Pick if the service has no ready instance.
var ErrNoInstance = ctxerr.NewResult("no instance is ready")

// Balance is a load-balancing policy for [Set.Pick].
type Balance uint8

const (
	// Weighted distributes requests in proportion to the instances' weights, as evenly as possible.
	// With equal weights it is round robin. It is the default.
	Weighted Balance = iota
	// RoundRobin distributes requests equally and ignores weights.
	RoundRobin
	// LeastLoaded samples two instances by weight and picks the one with the lower reported load;
	// see [Registration.Report]. Sampling keeps an instance that has just reported itself idle from
	// being flooded.
	LeastLoaded
)

// Option configures a [Watcher].
type Option func(*options)

type options struct {
	balance Balance
	zone    string
	part    float64 // see KeepLost
	confirm Check   // the zero Check disables Confirm
	file    string  // see RememberIn
	reread  bool    // see rereadInterval

	selection    selection.Selection // see Matching
	selectionErr error               // why the selection is invalid
}

func optionsOf(opts []Option) options {
	o := options{part: 1, selection: make(selection.Selection)}
	for _, set := range opts {
		set(&o)
	}
	return o
}

// PickBy sets the load-balancing policy. The default is [Weighted].
func PickBy(b Balance) Option { return func(o *options) { o.balance = b } }

// InZone prefers instances in the given zone, which is normally the caller's own. If the zone has
// no ready instance, requests go to other zones. Some requests also spill over if the zone's
// instances would otherwise get more than 1.5 times their fair share. Assuming that callers are
// spread evenly over the zones, this happens when the zone has less than two thirds of the average
// zone's weight.
func InZone(zone string) Option { return func(o *options) { o.zone = zone } }

// choice holds a watcher's load-balancing state, which is kept when the service's instances change.
type choice struct {
	balance Balance
	none    error
	// These counters hold the round-robin positions: next for picks among all zones, near for picks
	// within the caller's zone, and turn for deciding whether a request stays in that zone.
	next, near, turn atomic.Uint64
}

func newChoice(o *options, dir string) *choice {
	if len(o.selection) > 0 {
		dir += " with " + o.selection.String()
	}
	c := &choice{balance: o.balance, none: fmt.Errorf("pick from %s: %w", dir, ErrNoInstance)}
	// Start at random positions. Otherwise, all new callers would pick the same instance, and so
	// would a caller that often builds a new set.
	c.next.Store(rand.Uint64())
	c.near.Store(rand.Uint64())
	c.turn.Store(rand.Uint64())
	return c
}

// golden is 2⁶⁴ divided by the golden ratio. Any run of consecutive multiples, modulo 2⁶⁴, is
// evenly distributed.
const golden = 0x9E3779B97F4A7C15

// strideOf returns how far weighted round robin advances with each pick among n instances, as a
// fraction of the total weight scaled to 2⁶⁴. Small services use the golden ratio, which
// interleaves the picks of a heavy instance with the others. Large ones advance by about one
// instance for CPU cache locality. A full cycle then takes n+0.618 steps, so that no light instance
// is skipped in every cycle.
func strideOf(n int) uint64 {
	if n <= 2*maxLeaf {
		return golden
	}
	return uint64((1 << 64) / (float64(n) + 0.6180339887498949))
}

// Pick returns the instance to use for the next request. It takes tens of nanoseconds and does not
// allocate.
//
// It chooses among the instances that are [Instance.Ready], and returns [ErrNoInstance] if there
// are none. Each [Watcher], and each result of [NewSet], starts at a random position, so the first
// picks of many callers are balanced too.
//
// It can return an instance without an address, which DNS omits and the HTTP API reports as not
// ready.
func (s *Set) Pick() (*Instance, error) {
	from, next := s.ready, &s.choice.next
	if s.local > 0 && (s.local == allLocal ||
		uint32(s.choice.turn.Add(1)*golden>>32) < s.local) {
		from, next = s.near, &s.choice.near
	}
	if from.count == 0 {
		return nil, s.choice.none
	}
	n := next.Add(1)
	switch {
	case s.choice.balance == LeastLoaded:
		one, i := from.spread(n * from.stride)
		other, k := from.spread(scatter(n))
		if other.load(k) < one.load(i) {
			one, i = other, k
		}
		return one.all[i], nil
	case from.even || s.choice.balance == RoundRobin:
		l, i := from.at(n % uint64(from.count))
		return l.all[i], nil
	}
	l, i := from.spread(n * from.stride)
	return l.all[i], nil
}

// scatter hashes n to a pseudo-random number.
func scatter(n uint64) uint64 {
	n = (n ^ n>>32) * 0xD6E8FEB86659FD93
	n = (n ^ n>>32) * 0xD6E8FEB86659FD93
	return n ^ n>>32
}

// spread locates the instance at the given fraction of the total weight, and returns its list
// segment and its index there. The fraction is scaled to 2⁶⁴.
func (p *pool) spread(fraction uint64) (*leaf, int) {
	if p.even {
		n, _ := bits.Mul64(fraction, uint64(p.count))
		return p.at(n)
	}
	w, _ := bits.Mul64(fraction, p.sum)
	return p.atWeight(w)
}

const (
	// allLocal is the value of Set.local that keeps all requests in the caller's zone.
	allLocal = ^uint32(0)
	// maxZoneOverload is the multiple of their fair share that the local zone's instances may
	// receive.
	maxZoneOverload = 1.5
)

// localShare returns the fraction of requests, scaled to 2³², that is reserved for the caller's
// zone. The remainder is spread over all zones, including that one. The arguments are the total
// weights of the caller's zone and of the service, and the number of zones with ready instances.
func localShare(near, all uint64, zones int) uint32 {
	if near == 0 {
		return 0
	}
	part := float64(near) / float64(all)
	local := maxZoneOverload * part * float64(zones)
	if local >= 1 {
		return allLocal
	}
	return uint32((local - part) / (1 - part) * (1 << 32))
}

// ZoneShare returns the fraction of requests, from 0 to 1, that [InZone] reserves for instances in
// the caller's own zone, if the caller is in the given zone. The remainder is spread over all
// zones. ZoneShare scans every instance, so cache the result until the set changes. It is meant for
// servers that balance on behalf of callers in several zones.
func (s *Set) ZoneShare(zone string) float64 {
	near, zones := uint64(0), make(map[string]struct{})
	for i := range s.ready.each {
		zones[i.Zone] = struct{}{}
		if zone != "" && i.Zone == zone {
			near += i.share()
		}
	}
	share := localShare(near, s.ready.sum, len(zones))
	if share == allLocal {
		return 1
	}
	return float64(share) / (1 << 32)
}
