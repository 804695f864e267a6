package rollout_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

func (f *fleet) leave(hosts ...*host) {
	f.Helper()
	for _, h := range hosts {
		f.must(nil, errors.Join(h.a.Leave(f.Context()), h.b.Leave(f.Context())))
	}
}

// The canaries exit before and after the leader change that the fixture makes after 15 seconds.
func TestRolloutContinuesAfterPlannedExits(t *testing.T) {
	for _, after := range []time.Duration{time.Second, 20 * time.Second} {
		t.Run(after.String(), func(t *testing.T) {
			onFleet(t, 3, func(f *fleet) {
				f.stageRelease(30*time.Second, "web-0,web-1,web-2")
				f.until("r", at(0))
				<-time.After(after)
				f.leave(f.hosts[1:]...)
				f.expect(rollout.Released, "")
				hosts, err := rollout.Hosts(f.Context(), f, "r")
				if err != nil || len(hosts) != 3 || hosts[0].Left || !hosts[1].Left {
					f.Errorf("Hosts = %+v, %v, want all but web-0 to have left", hosts, err)
				}
			})
		})
	}
}

func TestDepartedCanaryDoesNotCountAsHealthy(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		f.stageRelease(5*time.Second, "web-0")
		f.awaitCanaries()
		f.leave(f.hosts[0])
		f.expect(rollout.Paused, "no canary uses")
		f.start(0)
		f.must(rollout.Resume(f.Context(), f, "r", ""))
		f.expect(rollout.Released, "")
	})
}

func TestPercentageStageReplacesDepartedCanary(t *testing.T) {
	onFleet(t, 4, func(f *fleet) {
		f.stageRelease(20*time.Second, "1%")
		f.awaitCanaries()
		canary := f.hostsWith(2)[0]
		f.leave(f.hosts[slices.IndexFunc(f.hosts, func(h *host) bool { return h.name == canary })])
		f.expect(rollout.Released, "")
	})
}

func TestPlannedExitDoesNotCoverSuccessor(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		f.stageRelease(time.Minute, "web-0,web-1")
		f.awaitCanaries()
		f.leave(f.hosts[0])
		f.bindOn(f, "web-0", "/config/a").Close()
		f.expect(rollout.Back, "web-0: no heartbeat")
	})
}

func TestGroupsAndReadersLeave(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		ctx, on := f.Context(), config.On(f, config.Host{Name: "web-0"})
		f.stageRelease(30*time.Second, "web-0")
		f.awaitCanaries()
		group := config.NewGroup(on)
		for _, path := range []string{"/config/a", "/config/b"} {
			f.must(config.Bind[limits](ctx, group, path, config.YAML))
		}
		reader := config.NewReader(on, notify.NewSignal())
		f.must(nil, reader.Read(ctx, func(now tiers.Tier) error {
			_, err := now.Read(ctx, tiers.Query{Path: "/config/a", Want: tiers.WantData})
			return err
		}))
		f.must(nil, errors.Join(group.Leave(ctx), reader.Leave(ctx)))
		f.expect(rollout.Released, "")
	})
}

func TestHostLeaveCoversOnlyRunningProcesses(t *testing.T) {
	for name, crashed := range map[string]bool{"running": false, "crashed": true} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 2, func(f *fleet) {
				f.stageRelease(20*time.Second, "web-0,web-1")
				f.awaitCanaries()
				if crashed {
					f.hosts[1].b.Close()
				}
				names, err := rollout.Leave(f.Context(), f, "web-1")
				if err != nil || !slices.Equal(names, []string{"r"}) {
					f.Errorf("Leave = %v, %v, want [r]", names, err)
				}
				f.hosts[1].a.Close()
				f.hosts[1].b.Close()
				if crashed {
					f.expect(rollout.Back, "web-1: no heartbeat")
				} else {
					f.expect(rollout.Released, "")
				}
			})
		})
	}
}

func TestRedeployedCanaryReplacesItsServiceInstance(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		register := func(id, host string) {
			f.put("/services/shop/"+id, `{"addr":"10.0.0.1:80","meta":{"host":"`+host+`"}}`)
		}
		register("old", "web-0")
		register("other", "web-1")
		how := rollout.How{For: 30 * time.Second, Services: []string{"/services/shop"}}
		f.must(nil, f.begin("r", "max: 2", how, "web-0"))
		f.awaitCanaries()
		f.leave(f.hosts[0])
		f.must(nil, data.Delete(f.Context(), f, "/services/shop/old"))
		f.start(0)
		register("new", "web-0")
		f.until("r", func(r *rollout.Record) bool {
			return ended(r) || slices.Equal(r.Before["/services/shop"].New, []string{"new"})
		})
		f.expect(rollout.Released, "")
	})
}
