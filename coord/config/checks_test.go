package config_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simnet"
	"github.com/strata-coord/strata/tiers"
)

const laggingPath = "/lagging"

// agentLikeTier has the contract of an agent's cache, in which the subtree of laggingPath has
// stopped receiving updates.
type agentLikeTier struct {
	tiers.Tier
	// stoppedAt is the age of the lagging subtree. If it is zero, its reads go to the member.
	stoppedAt time.Time
	visits    atomic.Int64 // calls of Contract
	blocked   atomic.Bool  // reads of the lagging subtree do not return
}

func (a *agentLikeTier) Contract(path string) tiers.Contract {
	a.visits.Add(1)
	c := a.Tier.Contract(path)
	c.Linearizable, c.MergedEvents = false, true
	return c
}

func (a *agentLikeTier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if path == laggingPath {
		return nil
	}
	return a.Tier.AddWatch(path, scope, w)
}

func (a *agentLikeTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if q.Path == laggingPath && a.blocked.Load() {
		<-ctx.Done()
		return tiers.View{}, ctx.Err()
	}
	v, err := a.Tier.Read(ctx, q)
	if q.Path == laggingPath && !a.stoppedAt.IsZero() {
		v.Staleness = time.Since(a.stoppedAt)
	}
	return v, err
}

func putText(t *testing.T, n config.Node, path, text string) {
	t.Helper()
	if _, err := data.Put(t.Context(), n, path, []byte(text)); err != nil {
		t.Fatal(err)
	}
}

// bindMany binds count values below dir, of which every other one exists.
func bindMany(t *testing.T, n config.Node, dir string, count int) (values []*config.Value[int]) {
	t.Helper()
	for i := range count {
		path := fmt.Sprint(dir, "/", i)
		if i%2 == 0 {
			putText(t, n, path, "1")
		}
		values = append(values, bindInt(t, n, path))
	}
	return values
}

func closeAll(values []*config.Value[int]) {
	for _, v := range values {
		v.Close()
	}
}

func TestFreshSubtreeDoesNotConfirmValueOfLaggingOne(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		putText(t, reader{n}, laggingPath, "1")
		tier := &agentLikeTier{Tier: n, stoppedAt: time.Now()}
		all := config.NewGroup(reader{tier})
		fresh := bindMany(t, all, "/fresh", 10)
		defer closeAll(fresh)
		lagging := bindInt(t, all, laggingPath)
		defer lagging.Close()

		time.Sleep(10 * time.Second)
		if s := lagging.Status(); !errors.Is(s.Err, tiers.ErrStale) || !s.AsOf.Equal(tier.stoppedAt) {
			t.Errorf("status of the lagging value = %+v, want ErrStale as of %v", s, tier.stoppedAt)
		}
		select {
		case <-lagging.Changed():
		default:
			t.Error("the lagging value has not signaled that it is stale")
		}
		for _, v := range fresh {
			if err := v.Err(); err != nil {
				t.Errorf("Err of a fresh value = %v, want nil", err)
			}
		}
	})
}

// A read that misses a lagging cache gets a current response, but the events come from the cache.
func TestMembersResponseDoesNotConfirmValueWhoseEventIsLate(t *testing.T) {
	for name, exists := range map[string]bool{"changed": true, "created": false} {
		t.Run(name, func(t *testing.T) {
			withNode(t, func(t *testing.T, n node) {
				if exists {
					putText(t, reader{n}, laggingPath, "1")
				}
				all := config.NewGroup(reader{&agentLikeTier{Tier: n}})
				defer closeAll(bindMany(t, all, "/fresh", 10))
				v := bindInt(t, all, laggingPath)
				defer v.Close()

				time.Sleep(5 * time.Second)
				putText(t, reader{n}, laggingPath, "2")
				time.Sleep(2 * time.Second)
				if got := v.Load(); got != 2 {
					t.Errorf("Load = %d with status %+v, want 2", got, v.Status())
				}
			})
		})
	}
}

func TestBlockedPassDelaysNoOtherValue(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		tier := &agentLikeTier{Tier: n}
		all := config.NewGroup(reader{tier})
		values := bindMany(t, all, "/fresh", 4)
		defer closeAll(values)
		defer bindInt(t, all, laggingPath).Close()
		time.Sleep(5 * time.Second)
		tier.blocked.Store(true)

		for i := range 200 {
			changed := values[i%len(values)]
			if i%7 == 0 {
				putText(t, reader{n}, changed.Status().Path, fmt.Sprint(i))
			}
			time.Sleep(50 * time.Millisecond)
			if got := changed.Load(); i%7 == 0 && got != i {
				t.Fatalf("Load = %d, want %d", got, i)
			}
			if s := changed.Status(); time.Since(s.AsOf) > 2*time.Second {
				t.Fatalf("age of %s = %v, want at most 2s", s.Path, time.Since(s.AsOf))
			}
		}
	})
}

// A pass looks up each value's contract once, whereas a value that wakes does so three times.
func TestPassKeepsIdleValuesAsleep(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		const count, seconds = 100, 60
		tier := &agentLikeTier{Tier: n}
		defer closeAll(bindMany(t, config.NewGroup(reader{tier}), "/idle", count))
		time.Sleep(10 * time.Second)
		tier.visits.Store(0)
		time.Sleep(seconds * time.Second)
		if got, limit := tier.visits.Load(), int64(count*seconds*3/2); got > limit {
			t.Errorf("the values looked up their contracts %d times, want at most %d", got, limit)
		}
	})
}

func TestValuesOfNodeShareChecksAndSignalOutage(t *testing.T) {
	const count, seconds = 40, 60
	for _, name := range []string{"member/config", "member/app", "agent/config", "agent/app"} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, nil, func(t *testing.T, c *cluster) {
				role, dir, _ := strings.Cut(name, "/")
				var n config.Node = c.agent
				if role == "member" {
					n = c.Node(2)
				}
				values := bindMany(t, n, "/"+dir+"/idle", count)
				defer closeAll(values)
				time.Sleep(10 * time.Second)

				checks := make(map[time.Time]bool)
				for range seconds {
					time.Sleep(time.Second)
					for _, v := range values {
						s := v.Status()
						if s.Err != nil || time.Since(s.AsOf) > 3*time.Second {
							t.Fatalf("status = %+v, want a fresh value", s)
						}
						checks[s.AsOf] = true
					}
				}
				// Separate checks would fall on several instants in each second. A cached value has the
				// age of its cache instead, so TestPassKeepsIdleValuesAsleep covers that case.
				cached := name == "agent/config"
				if limit := seconds * 3 / 2; !cached && len(checks) > limit {
					t.Errorf("the values were confirmed at %d instants, want at most %d", len(checks), limit)
				}

				expectSignals := func(want error) {
					t.Helper()
					polltest.UntilNoError(t, "all values report the state", 10*time.Millisecond, 30*time.Second, func() error {
						for _, v := range values {
							if err := v.Err(); !errors.Is(err, want) {
								return fmt.Errorf("Err = %v, want %v", err, want)
							}
						}
						return nil
					})
					time.Sleep(100 * time.Millisecond)
					for _, v := range values {
						select {
						case <-v.Changed():
						default:
							t.Fatalf("%s has not signaled the state %v", v.Status().Path, want)
						}
					}
				}
				c.Partition([]int{0}, []int{1}, []int{2, members})
				expectSignals(tiers.ErrStale)
				c.Heal()
				expectSignals(nil)
			})
		})
	}
}

// A member sends an untrusted agent no event about a znode that the agent may not read.
func TestValueThatLosesPermissionReportsNextChange(t *testing.T) {
	for _, dir := range []string{"config", "app"} {
		t.Run(dir, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				const addr = "10.0.0.1:7400" // a lone member does not trust anonymous agents
				network, log := simnet.New(1), slog.New(slog.DiscardHandler)
				member := must(coord.Open(t.Context(), coord.Config{
					Name: "one", Dir: t.TempDir(), Bind: addr, Network: network.Host("10.0.0.1"), Logger: log,
				}))
				defer member.Close()
				client := must(agent.Open(t.Context(), agent.Config{
					Members: []string{addr}, Network: network.Host("10.0.1.1"), Logger: log,
				}))
				defer client.Close()
				values := bindMany(t, client, "/"+dir+"/idle", 10)
				defer closeAll(values)
				time.Sleep(5 * time.Second)

				path := values[0].Status().Path
				writeOnly := []tiers.ACL{{Perms: tiers.PermWrite, Who: tiers.Anyone}}
				must(tiers.Do(t.Context(), member.Tier(), tiers.Txn{Ops: []tiers.Op{
					{Kind: tiers.OpSetACL, Path: path, ACL: writeOnly, Version: tiers.AnyVersion},
					{Kind: tiers.OpSetData, Path: path, Data: []byte("2"), Version: tiers.AnyVersion},
				}}))
				time.Sleep(2 * time.Second)
				if s := values[0].Status(); !errors.Is(s.Err, tiers.ErrNoAuth) {
					t.Errorf("status = %+v with the value %d, want ErrNoAuth", s, values[0].Load())
				}
				for _, v := range values[1:] {
					if s := v.Status(); s.Err != nil || time.Since(s.AsOf) > 2*time.Second {
						t.Errorf("status of a readable value = %+v, want a fresh one", s)
					}
				}
			})
		})
	}
}

func TestValueAtMemberReportsLostPermission(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		member := must(coord.Open(t.Context(), coord.Config{
			Name: "one", Dir: t.TempDir(), Bind: "10.0.0.1:7400", Network: simnet.New(1).Host("10.0.0.1"),
			Logger: slog.New(slog.DiscardHandler),
		}))
		defer member.Close()
		values := bindMany(t, member, "/config/idle", 10)
		defer closeAll(values)
		time.Sleep(5 * time.Second)

		writeOnly := []tiers.ACL{{Perms: tiers.PermWrite, Who: tiers.Anyone}}
		must(tiers.Do(t.Context(), member.Tier(), tiers.Txn{Ops: []tiers.Op{
			{Kind: tiers.OpSetACL, Path: values[0].Status().Path, ACL: writeOnly, Version: tiers.AnyVersion},
		}}))
		time.Sleep(2 * time.Second)
		if s := values[0].Status(); !errors.Is(s.Err, tiers.ErrNoAuth) {
			t.Errorf("status = %+v, want ErrNoAuth", s)
		}
	})
}
