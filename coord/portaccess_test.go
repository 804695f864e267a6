package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

const loneAddr = "10.0.0.1:7400"

// loneConfig returns the configuration of a member that accepts no other member.
func (w *testNetwork) loneConfig() Config {
	return Config{Name: "one", Dir: w.t.TempDir(), Bind: loneAddr, Network: w.net.Host("10.0.0.1")}
}

func (w *testNetwork) openAnonymousAgent() *Node {
	return openNode(w.t, Config{Role: Agent, Join: []string{loneAddr}, Network: w.net.Host("10.0.1.1")})
}

func TestOnlyVoterThatExpectsNoPeersAcceptsNoMembers(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  Config
		want bool
	}{
		"plain":      {Config{Role: Voter, BootstrapExpect: 1}, true},
		"standalone": {Config{Role: Voter, Standalone: true, BootstrapExpect: 3}, true},
		"replica":    {Config{Role: Replica}, false},
		"join":       {Config{Role: Voter, Join: []string{loneAddr}}, false},
		"expect":     {Config{Role: Voter, BootstrapExpect: 2}, false},
		"key":        {Config{Role: Voter, KeyFile: "key"}, true},
		"TLS":        {Config{Role: Voter, TLS: TLS{Cert: "cert"}}, true},
		"insecure":   {Config{Role: Voter, InsecureMembers: true}, true},
	} {
		if got := c.cfg.acceptsNoMembers(); got != c.want {
			t.Errorf("%s: acceptsNoMembers = %v, want %v", name, got, c.want)
		}
	}
}

func TestLoneMemberRefusesClusterQueries(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		ready(t, openNode(t, w.loneConfig()))
		dialer := peernet.NewDialer(w.net.Host("10.0.1.1"), peernet.Options{})
		_, err := peerrpc.Call(t.Context(), dialer, peerrpc.MethodQuery, loneAddr, []byte("{}"))
		if !strings.Contains(fmt.Sprint(err), peernet.ErrNoMembers.Error()) {
			t.Errorf("cluster query = %v, want ErrNoMembers", err)
		}
	})
}

func TestCredentialsOfLoneMemberDecideOnAgents(t *testing.T) {
	t.Parallel()
	const refused, untrusted, trusted = "refused", "untrusted", "trusted"
	for setting, want := range map[string]struct{ anonymous, withKey string }{
		"none":                 {untrusted, refused},
		"insecure":             {trusted, refused},
		"key":                  {refused, trusted},
		"TLS":                  {refused, refused},
		"optional TLS":         {trusted, refused},
		"key and TLS":          {refused, refused},
		"key and optional TLS": {refused, trusted},
	} {
		t.Run(setting, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				cfg := w.memberAt(newCredentials(t, setting), "one", loneAddr)
				one := openNode(t, cfg)
				if got := one.member().IsPrivate(); got != (setting == "none") {
					t.Errorf("IsPrivate() = %t, want true only without credentials", got)
				}
				putValue(t, one, "/secret", "1")
				putACL(t, one, "/secret", webOnly)
				accessWith := func(keyFile string) string {
					a := openNode(t, Config{
						Role: Agent, Join: []string{loneAddr}, KeyFile: keyFile, Network: w.net.Host("10.0.1.1"),
					})
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
					defer cancel()
					if a.Ready(ctx) != nil {
						return refused
					}
					_, err := a.Tier().Read(ctx,
						tiers.Query{Path: "/secret", Want: tiers.WantData, Caller: []tiers.Identity{aclWeb}})
					if errors.Is(err, tiers.ErrNoAuth) {
						return untrusted
					}
					failOnError(t, err)
					return trusted
				}
				if got := accessWith(""); got != want.anonymous {
					t.Errorf("an anonymous agent is %s, want %s", got, want.anonymous)
				}
				if got := accessWith(cmp.Or(cfg.KeyFile, newCredentials(t, "key").KeyFile)); got != want.withKey {
					t.Errorf("an agent with a key is %s, want %s", got, want.withKey)
				}
			})
		})
	}
}

func TestAnonymousAgentOfLoneMemberCannotClaimIdentities(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one := openNode(t, w.loneConfig())
		ready(t, one)
		byAddress := identity.Address("10.0.1.1")
		for _, path := range []string{"/app", "/config/app", "/services/app"} {
			putValue(t, one, path+"/hidden", "1")
			do(t, one.Tier(), 0, tiers.Op{Kind: tiers.OpSetACL, Path: path, Version: -1,
				ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: aclWeb}, {Perms: tiers.PermAll, Who: byAddress}}})
		}
		a := w.openAnonymousAgent()
		ready(t, a)
		for _, path := range []string{"/app", "/config/app", "/services/app"} {
			for _, claim := range [][]tiers.Identity{nil, {aclSuper}, {aclWeb}, {byAddress}} {
				v, err := a.Tier().Read(t.Context(),
					tiers.Query{Path: path, Want: tiers.WantChildren, Caller: claim})
				if !errors.Is(err, tiers.ErrNoAuth) {
					t.Errorf("children of %s as %v = %v, %v, want ErrNoAuth", path, claim, v.Children, err)
				}
			}
		}
	})
}

func TestAnonymousAgentOfLoneMemberNeedsPermissionToReportHealth(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one := openNode(t, w.loneConfig())
		ready(t, one)
		a := w.openAnonymousAgent()
		ready(t, a)
		for name, want := range map[string]error{"open": nil, "protected": tiers.ErrNoAuth} {
			path := "/config/" + name
			putValue(t, one, path, "1")
			if want != nil {
				putACL(t, one, path, webOnly)
			}
			v, err := config.Bind[int](t.Context(),
				config.On(nodeAs{one, aclWeb}, config.Host{Name: "host"}), path, config.JSON)
			failOnError(t, err)
			defer v.Close()
			failOnError(t, second(rollout.Begin(t.Context(), nodeAs{one, aclWeb},
				release.Release{Name: name, Changes: []release.Change{{Path: path, Value: []byte("2")}}},
				rollout.How{For: time.Hour, Stages: []rollout.Stage{{Hosts: []string{"host"}}}})))
			report := createOp(stage.ReportsPath+"/"+name+"/other", "{}")
			_, err = tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{report}})
			if !errors.Is(err, want) {
				t.Errorf("report on the %s value = %v, want %v", name, err, want)
			}
		}
	})
}

func TestRefuseAnonymousDisconnectsAgents(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		one := w.open(Config{Name: "one", Dir: t.TempDir()}, "10.0.0.1")
		a := w.openAnonymousAgent()
		ready(t, one, a)
		failOnError(t, one.member().RefuseAnonymous())
		until(t, "the agent is refused", func() bool {
			return strings.Contains(fmt.Sprint(a.ReadyErr()), "refuses anonymous agents")
		})
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if _, err := a.Put(ctx, "/x", nil); err == nil {
			t.Error("Put through the refused agent succeeded, want an error")
		}
	})
}

func TestFleetNeedsCredentialsToRefuseAnonymousAgents(t *testing.T) {
	cfg := Config{Role: Auto, Dir: t.TempDir(), Bind: "127.0.0.1:0", RefuseAnonymous: true}
	if _, err := Open(t.Context(), cfg); !errors.Is(err, errAnonymousFleet) {
		t.Errorf("Open = %v, want %v", err, errAnonymousFleet)
	}
}

func TestInitialRoutesAddToDefaultsOnlyInNewCluster(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		jobs := Route{Prefix: "/jobs", Tier: TierEventual}
		added := w.addNode(Config{Name: "added", Dir: t.TempDir(), InitialRoutes: []Route{jobs}})
		ready(t, added)
		for _, r := range append(DefaultRoutes(), jobs) {
			if got := added.Settings().Routes; !slices.Contains(got, r) {
				t.Errorf("routes of the new cluster = %v, want them to include %v", got, r)
			}
		}

		// Release 0.11.0 formed this cluster from the same setting.
		dir := t.TempDir()
		old := w.open(Config{Name: "old", Dir: dir, Routes: []Route{jobs}}, "10.0.0.1")
		awaitSettings(t, old)
		want := old.Settings().Routes
		failOnError(t, old.Close())
		cfg := Config{Name: "old", Dir: dir, InitialRoutes: []Route{jobs}, CheckInitialRoutes: true}
		old = w.open(cfg, "10.0.0.1")
		cfg.Name, cfg.Dir, cfg.Join = "new", t.TempDir(), []string{loneAddr}
		joined := w.addNode(cfg)
		ready(t, old, joined)
		for _, n := range []*Node{old, joined} {
			if got := n.Settings().Routes; len(got) != 2 || !slices.Equal(got, want) {
				t.Errorf("routes of %s = %v, want %v", n.Name(), got, want)
			}
		}

		cfg.Name, cfg.Dir = "other", t.TempDir()
		cfg.InitialRoutes = []Route{{Prefix: "/services", Tier: TierEventual}}
		_, err := w.tryOpen(cfg, "10.0.0.3")
		if _, refused := errors.AsType[*RoutesError](err); !refused {
			t.Errorf("Open with a route that differs = %v, want a RoutesError", err)
		}
	})
}

func TestOnlyMemberThatOthersCanJoinWaitsAtFirstStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit     func(*Config)
		min, max time.Duration
	}{
		"plain":        {func(*Config) {}, 0, 50 * time.Millisecond},
		"standalone":   {func(c *Config) { c.Standalone = true }, 0, 50 * time.Millisecond},
		"insecure":     {func(c *Config) { c.InsecureMembers = true }, 0, 50 * time.Millisecond},
		"lists itself": {func(c *Config) { c.Join = []string{loneAddr} }, 1400 * time.Millisecond, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				cfg := w.loneConfig()
				c.edit(&cfg)
				start := time.Now()
				ready(t, openNode(t, cfg))
				if took := time.Since(start); took < c.min || took > c.max {
					t.Errorf("first start took %v of fake time, want from %v to %v", took, c.min, c.max)
				}
			})
		})
	}
}
