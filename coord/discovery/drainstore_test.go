package discovery_test

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const settingsLimit = 256 << 10

// releasedSettings is the settings document as release 0.6.0 stored it.
type releasedSettings struct {
	FailClosed bool                     `json:"fail_closed,omitempty"`
	Drains     map[string]releasedDrain `json:"drains,omitempty"`
}

type releasedDrain struct {
	ID    string    `json:"id,omitempty"`
	Since time.Time `json:"since"`
	By    string    `json:"by,omitempty"`
	Why   string    `json:"why,omitempty"`
}

// drainFixture drains the instances of one service through a client.
type drainFixture struct {
	t    *testing.T
	node discovery.Reader
	dir  string
}

func withDrains(t *testing.T, test func(*testing.T, *settingsFixture, drainFixture)) {
	t.Helper()
	withSettings(t, func(t *testing.T, f *settingsFixture) {
		test(t, f, drainFixture{t, f.operator, service})
	})
}

func (d drainFixture) drain(id string, opts discovery.MarkOptions) error {
	result, err := discovery.MarkWith(d.t.Context(), d.node, d.dir, id, discovery.Draining, opts)
	if result.NotDurable != nil {
		d.t.Errorf("drain of %s is not durable: %v", id, result.NotDurable)
	}
	return err
}

func (d drainFixture) ids() (ids []string) {
	d.t.Helper()
	s, err := discovery.GetSettings(d.t.Context(), d.node, d.dir)
	requireNoError(d.t, err)
	for _, drain := range s.Drains {
		ids = append(ids, drain.ID)
	}
	return ids
}

// wantDropped calls change, and checks which drains have disappeared.
func (d drainFixture) wantDropped(change func(), want ...string) {
	d.t.Helper()
	before := d.ids()
	change()
	after := d.ids()
	dropped := slices.DeleteFunc(before, func(id string) bool { return slices.Contains(after, id) })
	if !slices.Equal(dropped, want) {
		d.t.Errorf("dropped drains = %v, want %v", dropped, want)
	}
}

// wantStored checks that a drain is stored, and which drains it displaces.
func (d drainFixture) wantStored(id string, opts discovery.MarkOptions, dropped ...string) {
	d.t.Helper()
	d.wantDropped(func() { requireNoError(d.t, d.drain(id, opts)) }, dropped...)
	if !slices.Contains(d.ids(), id) {
		d.t.Errorf("drain of %s was not stored", id)
	}
}

// fill rewrites the existing settings in the format of release 0.6.0, and fills them. It adds the
// drains old-0, old-1 and so on, a second apart, and then one of the registered instance "pad".
// That one leaves exactly the space for the policy.
func (d drainFixture) fill(count int) {
	d.t.Helper()
	ctx, path := d.t.Context(), tiers.OwnPath+"/services/"+strings.ReplaceAll(d.dir, "/", "%2F")
	v, err := d.node.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
	requireNoError(d.t, err)
	var doc releasedSettings
	requireNoError(d.t, json.Unmarshal(v.Data, &doc))
	add := func(id, why string) {
		sum := sha256.Sum256([]byte(id))
		doc.Drains[fmt.Sprintf("sha256:%x", sum[:16])] = releasedDrain{ID: id, By: "an operator",
			Since: time.Now().UTC().Truncate(time.Second), Why: why}
	}
	for n := range count {
		advance(time.Second)
		add(fmt.Sprint("old-", n), "replaced instance")
	}
	advance(time.Minute)
	add("pad", "x")
	data, err := json.Marshal(releasedSettings{FailClosed: true, Drains: doc.Drains})
	requireNoError(d.t, err)
	add("pad", strings.Repeat("x", 1+settingsLimit-len(data)))
	data, err = json.Marshal(doc)
	requireNoError(d.t, err)
	_, err = tiers.Do(ctx, d.node.Tier(), tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData,
		Path: path, Data: data, Version: tiers.AnyVersion}}})
	requireNoError(d.t, err)
}

func (f *settingsFixture) createInstances(ids ...string) {
	for _, id := range ids {
		f.create(0, id, `{"addr":"a:1"}`, tiers.Persistent)
	}
}

var forced = discovery.MarkOptions{Force: true}

func TestFullSettingsDropOldestDrainsOfUnregisteredInstances(t *testing.T) {
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		f.createInstances("pad", "registered", "repeated", "old-1", "a", "b")
		d.wantStored("registered", discovery.MarkOptions{})
		d.wantStored("forced", forced)
		d.wantStored("repeated", forced)
		d.wantStored("repeated", discovery.MarkOptions{})
		f.remove("repeated")
		d.fill(6)

		d.wantStored("a", discovery.MarkOptions{}, "old-0")
		d.wantStored("a", discovery.MarkOptions{}) // needs no further space
		d.wantStored("b", discovery.MarkOptions{Why: strings.Repeat("x", 100)}, "old-2", "old-3")
		d.wantStored("c", forced, "old-4")
		for _, drain := range f.settings().Drains {
			if drain.Since.Nanosecond()%int(time.Millisecond) != 0 {
				t.Errorf("drain of %s has Since = %v, want whole milliseconds", drain.ID, drain.Since)
			}
		}
	})
}

func TestFullSettingsAcceptPolicy(t *testing.T) {
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		f.createInstances("pad", "a")
		d.wantStored("a", discovery.MarkOptions{})
		d.fill(2)
		d.wantStored("a", discovery.MarkOptions{Why: "disk"}, "old-0") // fits only without a policy
		d.wantDropped(func() {
			requireNoError(t, discovery.SetFailClosed(t.Context(), f.operator, service, true))
		})
	})
}

func TestDrainThatCannotFitFailsAndChangesNothing(t *testing.T) {
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		f.createInstances("pad", "a")
		d.wantStored("forced", forced)
		d.fill(1)
		d.wantDropped(func() {
			err := discovery.Mark(t.Context(), f.operator, service, "a", discovery.Draining, "ops",
				strings.Repeat("x", 256))
			if !errors.Is(err, tiers.ErrTooLarge) {
				t.Errorf("Mark = %v, want ErrTooLarge", err)
			}
		})
		f.wantState("after the failed drain", "a", discovery.Passing)
	})
}

// listingTier passes the results of reads of the service's children through a function.
type listingTier struct {
	tiers.Tier
	alter func(context.Context, *tiers.View) error
}

func (l listingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := l.Tier.Read(ctx, q)
	if err == nil && q.Path == service && q.Want == tiers.WantChildren {
		err = l.alter(ctx, &v)
	}
	return v, err
}

func TestNoDrainIsDroppedWithoutReliableListing(t *testing.T) {
	t.Parallel()
	for name, alter := range map[string]func(context.Context, *tiers.View) error{
		"denied":      func(context.Context, *tiers.View) error { return tiers.ErrNoAuth },
		"unavailable": func(context.Context, *tiers.View) error { return tiers.ErrUnavailable },
		"no response": func(ctx context.Context, _ *tiers.View) error {
			<-ctx.Done()
			return ctx.Err()
		},
		"stale": func(_ context.Context, v *tiers.View) error {
			v.Staleness = 30 * time.Second
			return nil
		},
	} {
		for _, minorityWritable := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/minorityWritable=", minorityWritable), func(t *testing.T) {
				o := memtier.Options{Histories: 1, Contract: memtier.Full}
				o.Contract.MinorityWritable = minorityWritable
				clustertest.Run(t, o, func(t *testing.T, c *clustertest.Cluster) {
					f := &settingsFixture{cluster: &cluster{Cluster: c, t: t}}
					d := drainFixture{t, f.member(), service}
					f.createInstances("pad", "a")
					d.wantStored("forced", forced)
					d.fill(3)
					faulty := drainFixture{t, f.memberWith(listingTier{d.node.Tier(), alter}), service}
					d.wantDropped(func() {
						err := faulty.drain("a", discovery.MarkOptions{})
						if !errors.Is(err, tiers.ErrTooLarge) ||
							!strings.Contains(err.Error(), "could not be listed") {
							t.Errorf("drain = %v, want ErrTooLarge because of the listing", err)
						}
					})
				})
			})
		}
	}
}

func TestDrainNewerThanListingIsKept(t *testing.T) {
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		f.createInstances("pad", "a", "b")
		d.wantStored("forced", forced)
		d.fill(1)
		d.wantStored("a", discovery.MarkOptions{}, "old-0")
		f.operator.Backend = listingTier{f.operator.Backend,
			func(_ context.Context, v *tiers.View) error {
				v.Children, v.Staleness = []string{"b", "pad"}, 5*time.Second
				return nil
			}}
		d.wantDropped(func() {
			if err := d.drain("b", discovery.MarkOptions{}); !errors.Is(err, tiers.ErrTooLarge) {
				t.Errorf("drain = %v, want ErrTooLarge", err)
			}
		})
	})
}

func TestConcurrentDrainsOfFullSettingsAreStored(t *testing.T) {
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		ids := []string{"a", "b", "c", "d"}
		f.createInstances(append(ids, "pad")...)
		d.wantStored("forced", forced)
		d.fill(6)
		d.wantDropped(func() {
			var work sync.WaitGroup
			for _, id := range ids {
				work.Go(func() {
					if err := d.drain(id, discovery.MarkOptions{}); err != nil {
						t.Errorf("drain %s: %v", id, err)
					}
				})
			}
			work.Wait()
		}, "old-0", "old-1", "old-2", "old-3")
		if got := d.ids(); !slices.Equal(got[:len(ids)], ids) {
			t.Errorf("drains = %v, want them to include %v", got, ids)
		}
	})
}

// The settings of a protected service hold only hashes, which must be matched with the listing.
func TestFullSettingsKeepHashedDrainsOfRegisteredInstances(t *testing.T) {
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		owner := tiers.Identity{Scheme: "digest", ID: "owner:hash"}
		f.createInstances("pad", "a", "b")
		f.do(0, tiers.Op{Kind: tiers.OpSetACL, Path: service, Version: tiers.AnyVersion,
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}})
		f.operator.Backend = tiers.As(f.operator.Backend, owner)
		d.wantStored("a", discovery.MarkOptions{})
		d.fill(2)
		d.wantStored("b", discovery.MarkOptions{}, "old-0")
	})
}

func TestFullSettingsDropDrainsThroughMembersAndAgents(t *testing.T) {
	longtest.Slow(t)
	onBothTiersAtLevel2(t, "eventual", func(t *testing.T, f *lossFixture) {
		d := drainFixture{t, f.Node(0), f.dir}
		f.each(f.register, "pad 0 1 2")
		d.wantStored("forced", forced)
		d.fill(4)
		n := 0
		for _, d.node = range f.readers {
			d.wantStored(fmt.Sprint(n), discovery.MarkOptions{}, fmt.Sprint("old-", n))
			n++
		}
	})
}

// Without its drain, the lost instance would become the callers' last resort.
func TestFullSettingsKeepDrainOfLastResort(t *testing.T) {
	longtest.Slow(t)
	onBothTiersAtLevel2(t, "strong", func(t *testing.T, f *lossFixture) {
		d := drainFixture{t, f.Node(0), f.dir}
		f.register("lost")
		// Write the service's znode, so that it is not deleted together with the list of losses.
		_, err := f.Node(0).Put(t.Context(), f.dir, []byte("kept"))
		requireNoError(t, err)
		requireNoError(t, f.sessions["lost"].Abandon(t.Context(), tiers.ErrClosed))
		delete(f.sessions, "lost")
		advance(3 * lossSessionTimeout)
		d.wantStored("lost", discovery.MarkOptions{})
		d.fill(2)
		d.wantStored("new", forced, "old-0")
	})
}
