package faults

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// Cut selects which links between members a network partition blocks.
type Cut uint8

const (
	Symmetric Cut = iota // two groups that cannot reach each other
	OneWay               // one member's outbound traffic is dropped
	Bridge               // two separated groups, and one member that reaches both
	Isolate              // one member, by default the leader, is fully isolated
	Deaf                 // one member's inbound traffic is dropped
)

func (k Cut) String() string {
	return [...]string{"symmetric", "one-way", "bridge", "isolate", "deaf"}[k]
}

// Partition blocks traffic between members. Connections across the partition stall until it heals.
type Partition struct {
	Shape Cut
	Who   Who // the affected member, for all shapes except Symmetric
	// Link restricts a partition that blocks a single direction (OneWay or Deaf) to the link with
	// one other member, instead of the links with all of them.
	Link bool
}

func (p Partition) Kind() string { return "partition/" + p.Shape.String() }

func (p Partition) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	target := p.Who
	if target == Anyone && p.Shape == Isolate {
		target = Leader
	}
	member := target.pick(c, r)
	rest := others(c, member)
	r.Shuffle(len(rest), func(i, j int) { rest[i], rest[j] = rest[j], rest[i] })
	var links [][2]string
	both := func(as, bs []string) {
		for _, a := range as {
			for _, b := range bs {
				links = append(links, [2]string{a, b}, [2]string{b, a})
			}
		}
	}
	var description string
	switch p.Shape {
	case Symmetric:
		all := append([]string{member}, rest...)
		n := 1 + r.IntN(len(all)/2)
		both(all[:n], all[n:])
		description = fmt.Sprintf("%s | %s", strings.Join(all[:n], " "), strings.Join(all[n:], " "))
	case Isolate:
		both([]string{member}, rest)
		description = member + " is cut off"
	case Bridge:
		n := len(rest) / 2
		both(rest[:n], rest[n:])
		description = fmt.Sprintf("%s | %s, and %s reaches both", strings.Join(rest[:n], " "),
			strings.Join(rest[n:], " "), member)
	case OneWay, Deaf:
		if p.Link && len(rest) > 1 {
			rest = rest[:1]
		}
		for _, m := range rest {
			if p.Shape == OneWay {
				links = append(links, [2]string{member, m})
			} else {
				links = append(links, [2]string{m, member})
			}
		}
		description = fmt.Sprintf("packets from %s do not reach %s", member, strings.Join(rest, " "))
		if p.Shape == Deaf {
			description = fmt.Sprintf("%s receives no packets from %s", member, strings.Join(rest, " "))
		}
	}
	for i, w := range links {
		links[i] = [2]string{c.Host(w[0]), c.Host(w[1])} // the members may move before the heal
		c.Net().Cut(links[i][0], links[i][1])
	}
	return func() error {
		for _, w := range links {
			c.Net().Mend(w[0], w[1])
		}
		return nil
	}, description
}

// Delay adds network latency.
type Delay struct {
	Low, High time.Duration // the range of the one-way latency
	Link      bool          // affect only one direction between two members
}

func (d Delay) Kind() string { return "delay" }

func (d Delay) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	n := c.Net()
	if d.Link {
		all := c.Members()
		i := r.Perm(len(all))
		a, b := all[i[0]], all[i[1]]
		n.SetLinkDelay(c.Host(a), c.Host(b), d.Low, d.High)
		return func() error { n.ClearLinkDelays(); return nil },
			fmt.Sprintf("%v to %v from %s to %s", d.Low, d.High, a, b)
	}
	n.SetDelay(d.Low, d.High)
	return func() error { n.SetDelay(0, 0); return nil }, fmt.Sprintf("%v to %v everywhere", d.Low, d.High)
}

// Loss drops a fraction of the traffic. UDP packets are lost, and TCP data is delayed by
// retransmission.
type Loss struct{ Share float64 }

func (l Loss) Kind() string { return "loss" }

func (l Loss) Inject(c Cluster, _ *rand.Rand) (func() error, string) {
	c.Net().SetLoss(l.Share)
	return func() error { c.Net().SetLoss(0); return nil }, fmt.Sprintf("%.0f%% everywhere", 100*l.Share)
}

// Duplicate delivers a fraction of the UDP packets twice.
type Duplicate struct{ Share float64 }

func (d Duplicate) Kind() string { return "duplicate" }

func (d Duplicate) Inject(c Cluster, _ *rand.Rand) (func() error, string) {
	c.Net().SetDuplicate(d.Share)
	return func() error { c.Net().SetDuplicate(0); return nil },
		fmt.Sprintf("%.0f%% of the packets", 100*d.Share)
}

// Reset breaks all TCP connections between a member and the other members.
type Reset struct{ Who Who }

func (x Reset) Kind() string { return "reset" }

func (x Reset) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := x.Who.pick(c, r)
	for _, h := range hosts(c, others(c, member)) {
		c.Net().Reset(c.Host(member), h)
	}
	return nil, "all streams of " + member
}
