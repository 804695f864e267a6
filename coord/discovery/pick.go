package discovery

import (
	"errors"
	"fmt"
	"math/bits"
	"sync/atomic"
)

// ErrNoInstance is returned by Pick if the service has no ready instance.
var ErrNoInstance = errors.New("no instance is ready")

// Balance says which instance a call goes to.
type Balance uint8

const (
	// Weighted gives each instance its weight's share of the calls, as evenly as possible. With
	// equal weights that is round robin. It is the default.
	Weighted Balance = iota
	// RoundRobin gives all instances the same, whatever their weights are.
	RoundRobin
	// LeastLoaded takes the less loaded one of two instances, chosen by weight, by what they have
	// reported: see [Registration.Report]. So one that has just said that it is idle is not buried
	// in calls.
	LeastLoaded
)

// Option changes how a [Watcher] keeps and picks instances.
type Option func(*options)

type options struct {
	balance Balance
	zone    string
	part    float64 // see KeepLost
	confirm Check   // none: nothing is confirmed
	file    string  // see RememberIn
}

func optionsOf(opts []Option) options {
	o := options{part: defaultLossFraction}
	for _, set := range opts {
		set(&o)
	}
	return o
}

// PickBy says which instance a call goes to. Default Weighted.
func PickBy(b Balance) Option { return func(o *options) { o.balance = b } }

// InZone prefers instances of the caller's own zone. Calls go elsewhere when the zone has none, and
// some of them as soon as its instances would get more than 1.5 times their share: if callers are
// spread over the zones evenly, that is when the zone has less than two thirds of the average
// zone's weight.
func InZone(zone string) Option { return func(o *options) { o.zone = zone } }

// choice is how the sets of one watcher are picked from.
type choice struct {
	balance Balance
	none    error
	// next numbers the calls, to all zones and to the own one; turn those that choose between them.
	next, near, turn atomic.Uint64
}

func newChoice(o *options, dir string) *choice {
	return &choice{balance: o.balance, none: fmt.Errorf("pick from %s: %w", dir, ErrNoInstance)}
}

// golden is 2⁶⁴ divided by the golden ratio: its multiples, cut to 64 bits, are spread evenly, and
// so are any that follow each other.
const golden = 0x9E3779B97F4A7C15

// strideOf returns how calls step through n instances, in 2⁶⁴ths of all weights. The steps are
// golden, so that calls for a heavy instance don't follow each other. In a large pool they go from
// one instance to the next, which is in the processor's cache already. A round then takes n steps
// and a golden part of one: so no light instance is always stepped over.
func strideOf(n int) uint64 {
	if n <= 2*maxLeaf {
		return golden
	}
	return uint64((1 << 64) / (float64(n) + 0.6180339887498949))
}

// Pick returns the instance for the next call. It takes some tens of nanoseconds, and no memory.
//
// It chooses among the instances that are [Instance.Ready], and returns [ErrNoInstance] if there
// are none.
func (s *Set) Pick() (*Instance, error) {
	from, next := s.ready, &s.choice.next
	if s.local > 0 && (s.local == everywhere ||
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

// scatter makes another number of each, without order.
func scatter(n uint64) uint64 {
	n = (n ^ n>>32) * 0xD6E8FEB86659FD93
	n = (n ^ n>>32) * 0xD6E8FEB86659FD93
	return n ^ n>>32
}

// spread returns where the instance is at a fraction of all weights, in 2⁶⁴ths.
func (p *pool) spread(fraction uint64) (*leaf, int) {
	if p.even {
		n, _ := bits.Mul64(fraction, uint64(p.count))
		return p.at(n)
	}
	w, _ := bits.Mul64(fraction, p.sum)
	return p.weighed(w)
}

const (
	// everywhere as Set.local: all calls stay in the own zone.
	everywhere = ^uint32(0)
	// stretch is how much more than their share the instances of the own zone may get.
	stretch = 1.5
)

// localShare is the part of the calls that go to the own zone alone, in 2³²ths. All others go to
// any zone, and so to the own one too. near and all are sums of weights, and zones is the number of
// zones that have any.
func localShare(near, all uint64, zones int) uint32 {
	if near == 0 {
		return 0
	}
	part := float64(near) / float64(all)
	stays := stretch * part * float64(zones)
	if stays >= 1 {
		return everywhere
	}
	return uint32((stays - part) / (1 - part) * (1 << 32))
}

// ZoneShare returns which part of their calls callers in that zone leave there, from 0 to 1, as
// [InZone] has it. All others go to any zone. It looks at every instance: it is for those who
// choose for callers of several zones, and keep the answer until the set changes.
func (s *Set) ZoneShare(zone string) float64 {
	near, zones := uint64(0), make(map[string]struct{})
	for i := range s.ready.each {
		zones[i.Zone] = struct{}{}
		if zone != "" && i.Zone == zone {
			near += i.share()
		}
	}
	share := localShare(near, s.ready.sum, len(zones))
	if share == everywhere {
		return 1
	}
	return float64(share) / (1 << 32)
}
