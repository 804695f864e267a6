package faults

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/testkit/simdisk"
)

// setDiskFaults applies f to a member's disk, and returns a function that clears the faults.
func setDiskFaults(c Cluster, member string, f simdisk.Faults) func() error {
	c.Disk(member).Set(f)
	return func() error { c.Disk(member).Set(simdisk.Faults{}); return nil }
}

// DiskStall makes a member's writes hang.
type DiskStall struct{ Who Who }

func (s DiskStall) Kind() string { return "disk stall" }

func (s DiskStall) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := s.Who.pick(c, r)
	return setDiskFaults(c, member, simdisk.Faults{Stall: true}), "of " + member
}

// DiskSlow adds latency to every fsync of a member.
type DiskSlow struct {
	Who Who
	By  time.Duration
}

func (s DiskSlow) Kind() string { return "disk slow" }

func (s DiskSlow) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := s.Who.pick(c, r)
	return setDiskFaults(c, member, simdisk.Faults{Slow: s.By}), fmt.Sprintf("of %s by %v", member, s.By)
}

// DiskFull limits the free space on a member's disk to Room bytes.
type DiskFull struct {
	Who  Who
	Room int64 // bytes
}

func (f DiskFull) Kind() string { return "disk full" }

func (f DiskFull) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := f.Who.pick(c, r)
	return setDiskFaults(c, member,
			simdisk.Faults{Capacity: c.Disk(member).Used() + max(f.Room, 1)}),
		fmt.Sprintf("%s has only %d bytes free", member, f.Room)
}

// DiskFail makes a member's next writes to the Raft log fail with EIO. Writes is their number, and
// defaults to one.
type DiskFail struct {
	Who    Who
	Writes int
	Any    bool // fail writes to any store, not only the log
}

func (f DiskFail) Kind() string { return "disk fail" }

func (f DiskFail) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := f.Who.pick(c, r)
	n := max(f.Writes, 1)
	return setDiskFaults(c, member, simdisk.Faults{FailWrites: n, FailAny: f.Any}),
		fmt.Sprintf("%d writes of %s", n, member)
}

// DiskSpoil flips bits in a member's stored data, whether or not the member is running. Healing
// restores the data and, for a corrupt log entry, restarts the member.
type DiskSpoil struct {
	Who  Who
	Part simdisk.Part
	Bits int // the number of bits to flip; at least one
}

func (DiskSpoil) Kind() string { return "disk spoil" }

func (s DiskSpoil) Inject(c Cluster, r *rand.Rand) (func() error, string) {
	member := s.Who.pick(c, r)
	var repairs []func()
	for range max(s.Bits, 1) {
		if repair := c.Disk(member).Spoil(s.Part); repair != nil {
			repairs = append(repairs, repair)
		}
	}
	return func() error {
		for _, repair := range slices.Backward(repairs) {
			repair()
		}
		if s.Part == simdisk.NewestSnapshot || len(repairs) == 0 || !c.Running(member) {
			return nil
		}
		c.Stop(member)
		return c.Start(member)
	}, fmt.Sprintf("%d bits in %v of %s", len(repairs), s.Part, member)
}
