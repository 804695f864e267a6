package discovery_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// passesPerHour is the number of passes after the one that first misses an instance.
const passesPerHour = int(time.Hour / servicedir.DrainCleanInterval)

// cleanerTier records a cleaner's listings of instances, and can make them stale.
type cleanerTier struct {
	tiers.Tier
	listed    []string
	staleness time.Duration
}

func (c *cleanerTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := c.Tier.Read(ctx, q)
	if !tiers.AtOrBelow(q.Path, tiers.OwnPath) {
		c.listed = append(c.listed, q.Path)
		v.Staleness = c.staleness
	}
	return v, err
}

// cleanerFixture runs the passes of a drain cleaner, which reads no clock.
type cleanerFixture struct {
	*settingsFixture
	drains  drainFixture
	tier    *cleanerTier
	log     *clustertest.LogBuffer
	cleaner servicedir.DrainCleaner
}

func withCleaner(t *testing.T, test func(*testing.T, *cleanerFixture)) {
	t.Helper()
	withDrains(t, func(t *testing.T, f *settingsFixture, d drainFixture) {
		tier := &cleanerTier{Tier: f.operator.Tier()}
		log := new(clustertest.LogBuffer)
		test(t, &cleanerFixture{f, d, tier, log, servicedir.DrainCleaner{
			Logger:     log.Logger(),
			Tier:       tier,
			LastResort: func(context.Context, string) ([]string, error) { return nil, nil },
		}})
	})
}

// drainAndRemove drains instances without force, which then disappear.
func (f *cleanerFixture) drainAndRemove(ids ...string) {
	f.createInstances(ids...)
	for _, id := range ids {
		requireNoError(f.t, f.drains.drain(id, discovery.MarkOptions{}))
		f.remove(id)
	}
}

// clean runs n passes, and checks which drains they drop.
func (f *cleanerFixture) clean(n int, dropped ...string) {
	f.t.Helper()
	f.drains.wantDropped(func() {
		for range n {
			if err := f.cleaner.Clean(f.t.Context()); err != nil && !errors.Is(err, tiers.ErrStale) {
				f.t.Fatal(err)
			}
		}
	}, dropped...)
}

// rewriteAsOlderRelease stores the settings in the format of release 0.6.0.
func (f *cleanerFixture) rewriteAsOlderRelease(change func(*releasedSettings)) {
	stored, err := f.settingsData()
	requireNoError(f.t, err)
	var doc releasedSettings
	requireNoError(f.t, json.Unmarshal([]byte(stored), &doc))
	change(&doc)
	data, err := json.Marshal(doc)
	requireNoError(f.t, err)
	f.do(0, tiers.Op{Kind: tiers.OpSetData, Path: settingsZnode, Data: data, Version: tiers.AnyVersion})
}

func TestDrainIsLoggedWhenItExpires(t *testing.T) {
	withCleaner(t, func(t *testing.T, f *cleanerFixture) {
		requireNoError(t, f.drains.drain("forced", forced))
		f.createInstances("absent")
		requireNoError(t, f.drains.drain("absent", discovery.MarkOptions{By: "ops", Why: "a repair"}))
		f.remove("absent")
		f.clean(passesPerHour)
		if got := f.log.String(); got != "" {
			t.Errorf("log before the expiry = %q, want none", got)
		}

		f.clean(2, "absent")
		got := f.log.String()
		if strings.Count(got, "\n") != 1 || !strings.Contains(got, "service="+service+" instance=absent") ||
			!strings.Contains(got, `by=ops reason="a repair"`) {
			t.Errorf("log = %q, want one record with the service, the instance and the reason", got)
		}
	})
}

func TestOnlyNewUnforcedDrainsOfAbsentInstancesExpire(t *testing.T) {
	withCleaner(t, func(t *testing.T, f *cleanerFixture) {
		requireNoError(t, f.drains.drain("forced", forced))
		requireNoError(t, f.drains.drain("repeated", forced))
		f.drainAndRemove("absent", "registered", "repeated")
		f.createInstances("registered")
		f.rewriteAsOlderRelease(func(doc *releasedSettings) {
			since := time.Now().UTC().Truncate(time.Millisecond)
			doc.Drains[servicedir.DrainKey("older")] = releasedDrain{ID: "older", Since: since}
		})

		f.clean(passesPerHour)
		f.clean(1, "absent")
		f.clean(3 * passesPerHour)
	})
}

func TestAbsenceOfDrainedInstanceStartsAgain(t *testing.T) {
	for name, interrupt := range map[string]func(*cleanerFixture){
		"new leader": func(f *cleanerFixture) { f.cleaner.Reset() },
		"instance returns": func(f *cleanerFixture) {
			f.createInstances("a")
			f.clean(1)
			f.remove("a")
		},
		"drain is repeated": func(f *cleanerFixture) {
			advance(time.Second)
			f.drainAndRemove("a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withCleaner(t, func(_ *testing.T, f *cleanerFixture) {
				f.drainAndRemove("a")
				f.clean(passesPerHour)
				interrupt(f)
				f.clean(passesPerHour)
				f.clean(1, "a")
			})
		})
	}
}

func TestStaleListingDoesNotCountAsAbsence(t *testing.T) {
	withCleaner(t, func(_ *testing.T, f *cleanerFixture) {
		f.drainAndRemove("a")
		f.clean(passesPerHour)
		f.tier.staleness = time.Minute
		f.clean(2 * passesPerHour)
		f.tier.staleness = 0
		f.clean(1)
		f.clean(1, "a")
	})
}

func TestSettingsAreDeletedWithTheirLastContent(t *testing.T) {
	withCleaner(t, func(t *testing.T, f *cleanerFixture) {
		f.drainAndRemove("a", "b")
		f.clean(passesPerHour+1, "a", "b")
		if data, err := f.settingsData(); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("settings = %q, %v; want ErrNoNode", data, err)
		}

		f.drainAndRemove("c")
		requireNoError(t, discovery.SetFailClosed(t.Context(), f.operator, service, true))
		f.clean(passesPerHour+1, "c")
		if !f.settings().FailClosed {
			t.Error("FailClosed = false after the last drain expired, want true")
		}
	})
}

func TestCleanerChecksManyServicesInTurns(t *testing.T) {
	withCleaner(t, func(t *testing.T, f *cleanerFixture) {
		const services, maxPerPass = 2500, 2000
		f.drainAndRemove("a")
		data, err := f.settingsData()
		requireNoError(t, err)
		for i := range services {
			path := servicedir.SettingsRoot + "/" + url.PathEscape(fmt.Sprint("/services/s", i))
			f.do(0, tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL})
		}
		f.clean(1)
		if n := len(f.tier.listed); n > maxPerPass {
			t.Errorf("a pass listed %d services, want at most %d", n, maxPerPass)
		}
		f.clean(1)
		if n := len(slices.Compact(slices.Sorted(slices.Values(f.tier.listed)))); n != services+1 {
			t.Errorf("two passes listed %d different services, want all %d", n, services+1)
		}
	})
}

func TestLeaderDropsDrainOfReplacedInstance(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		const addr, lostService = "10.8.0.5:80", "/services/lost"
		var log clustertest.LogBuffer
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Heartbeat, cfg.Logger = 2*time.Second, log.Logger()
		}))
		node := c.Node(0)
		api, lost := drainFixture{t, node, service}, drainFixture{t, node, lostService}
		register := func() *discovery.Registration {
			r, err := discovery.Register(t.Context(), node, service, discovery.Instance{Addr: addr})
			requireNoError(t, err)
			<-time.After(time.Second)
			return r
		}
		first := register()
		requireNoError(t, api.drain(addr, discovery.MarkOptions{By: "ops", Why: "a deploy"}))
		unregister(t, first)
		<-time.After(5 * time.Minute)
		unregister(t, register())

		// The other service's only instance expires, and is then drained as its last resort.
		f := &lossFixture{Cluster: c, t: t, dir: lostService, sessions: map[string]*session.Session{}}
		requireNoError(t, steps.MakeAll(t.Context(), node.Tier(), lostService)) // is never deleted
		f.register("a")
		f.crash("a")
		requireNoError(t, lost.drain("a", discovery.MarkOptions{}))

		api.wantDropped(func() { <-time.After(50 * time.Minute) })
		api.wantDropped(func() { <-time.After(13 * time.Minute) }, addr)
		if got := lost.ids(); !slices.Equal(got, []string{"a"}) {
			t.Errorf("drains of the lost service = %q, want that of its last resort", got)
		}
		unregister(t, register())
		got := log.String()
		if strings.Count(got, "starts drained") != 1 || !strings.Contains(got, `reason="a deploy" by=ops age=5m`) {
			t.Errorf("log = %q, want one warning with the reason and the age of the drain", got)
		}
		if strings.Count(got, "ended a drain") != 1 || !strings.Contains(got, "service="+service+" instance="+addr) {
			t.Errorf("log = %q, want one record of the drain's end, with its service and instance", got)
		}
	})
}
