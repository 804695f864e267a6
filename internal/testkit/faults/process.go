package faults

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// Kill stops a member like SIGKILL or a power failure. Healing restarts it from its disk.
type Kill struct {
	Who  Who
	Tail simdisk.Tail // which unsynced writes survive the crash
	All  bool         // kill all members simultaneously
}

func (k Kill) Kind() string {
	if k.All {
		return "kill all"
	}
	return "kill"
}

func (k Kill) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	dead := []string{k.Who.pick(c, r)}
	if k.All {
		dead = c.Members()
	}
	for _, m := range dead {
		c.Kill(m, k.Tail)
	}
	return func() error {
		for _, m := range dead {
			if !c.Running(m) {
				if err := c.Start(m); err != nil {
					return fmt.Errorf("faults: start %s again: %w", m, err)
				}
			}
		}
		return nil
	}, fmt.Sprintf("%v, %v", dead, k.Tail)
}

// Stop shuts a member down gracefully. Healing restarts it.
type Stop struct{ Who Who }

func (s Stop) Kind() string { return "stop" }

func (s Stop) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := s.Who.pick(c, r)
	c.Stop(member)
	return func() error {
		if c.Running(member) {
			return nil
		}
		return c.Start(member)
	}, member
}

// Retune restarts a member with timeouts and snapshot settings that differ from the other members'.
// The member keeps them afterwards. [Any] never selects this fault.
type Retune struct{ Who Who }

func (Retune) Kind() string { return "other settings" }

func (x Retune) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := x.Who.pick(c, r)
	settings := c.Retune(member, r)
	c.Stop(member)
	return func() error {
		if c.Running(member) {
			return nil
		}
		return c.Start(member)
	}, member + " with " + settings
}

// Handover makes the leader transfer its leadership.
type Handover struct{}

func (Handover) Kind() string { return "handover" }

func (Handover) Inject(c Cluster, _ *rand.Rand) (func() error, string) {
	member := c.Leader()
	if member != "" {
		c.Handover(member)
	}
	return nil, "of " + member
}

// Demote makes a member a non-voter until healed, so that the quorum changes during other faults.
// [Any] never selects this fault.
type Demote struct{ Who Who }

func (Demote) Kind() string { return "demote" }

func (d Demote) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := d.Who.pick(c, r)
	c.SetVote(member, false)
	return func() error { c.SetVote(member, true); return nil }, member
}

// Pause simulates a long garbage collection or SIGSTOP: the member's network traffic and disk
// writes stall without failing, and all resume together. Its timers keep running, because they
// cannot be paused for part of a process.
type Pause struct{ Who Who }

func (p Pause) Kind() string { return "pause" }

func (p Pause) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := p.Who.pick(c, r)
	h := c.Host(member)
	c.Net().Freeze(h)
	wake := setDiskFaults(c, member, simdisk.Faults{Stall: true})
	return func() error { c.Net().Thaw(h); return wake() }, member
}

// ClockJump moves a member's wall clock. Healing corrects the clock, which is a second jump.
type ClockJump struct {
	Who Who
	By  time.Duration // may be negative
}

func (j ClockJump) Kind() string { return "clock jump" }

func (j ClockJump) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := j.Who.pick(c, r)
	c.Clock(member).Jump(j.By)
	return func() error { c.Clock(member).Correct(); return nil }, fmt.Sprintf("%s by %v", member, j.By)
}

// ClockDrift makes a member's wall clock gain or lose time.
type ClockDrift struct {
	Who  Who
	Rate float64 // seconds gained per second; may be negative
}

func (d ClockDrift) Kind() string { return "clock drift" }

func (d ClockDrift) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := d.Who.pick(c, r)
	c.Clock(member).Drift(d.Rate)
	return func() error { c.Clock(member).Correct(); return nil },
		fmt.Sprintf("%s by %+.3f", member, d.Rate)
}
