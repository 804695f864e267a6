package strong

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faults"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// newFault returns a fault that changes the leader or the voters, or makes a follower lag.
func (d *denseLoad) newFault(ctx context.Context, r *rand.Rand) faults.Fault {
	who := []faults.Who{faults.Anyone, faults.Leader, faults.Follower}[r.IntN(3)]
	depose := deposeLeader{d.c}
	slowDisk := slowUnderBurst{
		time.Duration(100+r.IntN(500)) * ms,
		func() { d.calls.Go(func() { d.writeBurst(ctx) }) },
	}
	choices := []faults.Fault{
		depose, depose, depose, faults.Partition{Shape: faults.Symmetric, Who: faults.Leader},
		faults.Partition{Shape: faults.Bridge, Who: who},
		faults.Partition{Shape: faults.OneWay, Who: who, Link: r.IntN(2) == 0},
		faults.Partition{Shape: faults.Deaf, Who: who, Link: r.IntN(2) == 0},
		faults.Demote{Who: who}, faults.Demote{Who: faults.Follower}, faults.Handover{},
		faults.Pause{Who: who}, faults.Reset{Who: who},
		faults.Kill{Who: who, Tail: simdisk.TailLost},
		faults.DiskStall{Who: faults.Follower}, slowDisk, slowDisk, slowDisk, slowDisk,
	}
	return choices[r.IntN(len(choices))]
}

// deposeLeader elects a new leader while the largest possible minority still follows the previous
// one. In half of the cases, those followers can reach every member but the new leader, and so
// receive responses from both terms.
type deposeLeader struct{ c *faultCluster }

func (deposeLeader) Kind() string { return "depose leader" }

func (d deposeLeader) Inject(_ faults.Cluster, r *rand.Rand) (func() error, string) {
	c, bridged := d.c, r.IntN(2) == 0
	members := slices.Clone(c.members)
	r.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	leader := c.Leader()
	if i := slices.IndexFunc(members, func(m *faultMember) bool { return m.name == leader }); i > 0 {
		members[0], members[i] = members[i], members[0]
	}
	minority, majority := members[:(len(members)-1)/2], members[(len(members)-1)/2:]
	candidate := majority[0]
	eachLink := func(change func(from, to string)) {
		for i, a := range minority {
			for _, b := range majority {
				if i == 0 || b == candidate || !bridged {
					change(a.ip, b.ip)
					change(b.ip, a.ip)
				}
			}
		}
	}
	eachLink(c.net.Cut)
	if tier := candidate.currentTier(); tier != nil { // see faultInjector.campaign
		request := binary.BigEndian.AppendUint64(nil, tier.raft.CurrentTerm())
		c.starts.Go(func() { tier.elections.handleCampaign(c.t.Context(), request) })
	}
	description := fmt.Sprintf("%s campaigns without %s and %d followers, bridged: %t",
		candidate.name, minority[0].name, len(minority)-1, bridged)
	return func() error { eachLink(c.net.Mend); return nil }, description
}

// slowUnderBurst slows the disks of two followers at the start of a burst of writes. The leader
// fills their windows before it notices, and then merges those requests.
type slowUnderBurst struct {
	by         time.Duration
	startBurst func()
}

func (slowUnderBurst) Kind() string { return "disks slow under a burst" }

func (s slowUnderBurst) Inject(c faults.Cluster, r *rand.Rand) (func() error, string) {
	leader := c.Leader()
	followers := slices.DeleteFunc(c.Members(), func(name string) bool { return name == leader })
	r.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	set := func(f simdisk.Faults) {
		for _, name := range followers[:2] {
			c.Disk(name).Set(f)
		}
	}
	s.startBurst()
	set(simdisk.Faults{Slow: s.by})
	return func() error { set(simdisk.Faults{}); return nil }, fmt.Sprint(followers[:2], " by ", s.by)
}

// writeBurst writes through the leader, as often as a window admits a request.
func (d *denseLoad) writeBurst(ctx context.Context) {
	leader := d.c.member(cmp.Or(d.c.Leader(), d.c.members[0].name))
	for range 50 {
		if tier := leader.currentTier(); tier != nil && pause(ctx, window.MinStep) {
			d.calls.Go(func() { d.write(ctx, tier) })
		}
	}
}
