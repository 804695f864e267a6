package faults

import (
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"time"
)

// Timing is the speed of a simulation's links and disks while they are healthy. Much of the product
// runs only if those take time: on an instant network, no read round is direct, no rounds overlap,
// and no window opens.
//
// The seed selects a deployment, such as several regions. Each link and each disk then gets its own
// time from that deployment's range. The times depend only on the seed and the IP addresses, so
// they cover hosts that are added later, and they do not disturb a search's other random choices.
// They add to the delays of the simulator and of faults, so healing a fault returns to them.
//
// The zero value adds no time.
type Timing struct {
	seed uint64
	deployment
}

// deployment holds the ranges from which a Timing draws.
type deployment struct {
	name        string
	link, fsync timeRange
}

type timeRange struct{ low, high time.Duration }

// NewTiming returns the Timing of a seed. Seeds 1 to 8, and each following group of eight, have two
// instant deployments, one in a data center, two across zones and three across regions. Their order
// is random, so that it is independent of what a search selects by the seed's remainders.
func NewTiming(seed uint64) Timing {
	const us, ms = time.Microsecond, time.Millisecond
	var (
		instant    = deployment{}
		dataCenter = deployment{"one data center", timeRange{25 * us, 500 * us}, timeRange{50 * us, ms}}
		zones      = deployment{"several zones", timeRange{300 * us, 5 * ms}, timeRange{500 * us, 10 * ms}}
		regions    = deployment{"several regions", timeRange{2 * ms, 50 * ms}, timeRange{200 * us, 20 * ms}}
	)
	group := [...]deployment{instant, instant, dataCenter, zones, zones, regions, regions, regions}
	size := uint64(len(group))
	order := rand.New(rand.NewPCG((seed-1)/size, 0x71316)).Perm(len(group))
	return Timing{seed, group[order[(seed-1)%size]]}
}

// Link returns the range of the one-way latency between two hosts. The two directions of a link
// differ by up to 50%, and so do the messages in one direction. Pass it to Net.SetDistances.
func (t Timing) Link(from, to string) (low, high time.Duration) {
	if from == to || t.link.high == 0 {
		return 0, 0
	}
	distance := t.link.at(t.draw("link", min(from, to), max(from, to)))
	low = time.Duration(float64(distance) * (0.8 + 0.4*t.draw("direction", from, to)))
	return low, low + time.Duration(float64(low)/2*t.draw("jitter", from, to))
}

// Fsync returns the duration of an fsync at a host.
func (t Timing) Fsync(host string) time.Duration { return t.fsync.at(t.draw("fsync", host)) }

// Distant reports whether most links are long enough for direct and overlapping read rounds.
func (t Timing) Distant() bool { return t.link.low >= time.Millisecond }

func (t Timing) String() string {
	if t.name == "" {
		return "instant links and disks"
	}
	return fmt.Sprintf("%s, with links of %v to %v and fsyncs of %v to %v",
		t.name, t.link.low, t.link.high, t.fsync.low, t.fsync.high)
}

// draw returns a number in [0, 1) that depends only on the seed and the key.
func (t Timing) draw(key ...string) float64 {
	h := fnv.New64a()
	for _, part := range key {
		h.Write([]byte(part))
		h.Write([]byte{0})
	}
	return float64(rand.NewPCG(t.seed, h.Sum64()).Uint64()>>11) / (1 << 53)
}

// at maps [0, 1) to the range logarithmically, so that each order of magnitude is equally likely.
func (r timeRange) at(x float64) time.Duration {
	if r.low == 0 {
		return 0
	}
	return time.Duration(float64(r.low) * math.Pow(float64(r.high)/float64(r.low), x))
}
