package coord

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// A Node with Role Agent offers the same API as a member. Operations that need a replica return
// ErrNotMember.
func TestAgentNodeSurvivesMemberRestartsAndRejectsMemberOperations(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1, 3, nil)
		defer c.close()
		join := []string{"10.0.0.1:7400", "10.0.0.2:7400", "10.0.0.3:7400"}
		n := openNode(t, Config{Role: Agent, Join: join, Network: c.net.Host("10.0.1.1")})
		ready(t, n)
		held, err := lock.New(n, "/locks/one").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.Put(t.Context(), "/config/a", []byte("1")); err != nil {
			t.Fatal(err)
		}
		for _, m := range c.members {
			c.Kill(m.name, 0)
			<-time.After(3 * time.Second)
			if v, _, err := n.Get(t.Context(), "/config/a"); err != nil || string(v) != "1" {
				t.Errorf("Get(/config/a) while %s is down = %q, %v, want 1", m.name, v, err)
			}
			if err := c.Start(m.name); err != nil {
				t.Fatal(err)
			}
			c.starts.Wait()
			ready(t, m.current())
		}
		if err := held.Context().Err(); err != nil {
			t.Errorf("lock lost with cause %v, want it held across member restarts",
				context.Cause(held.Context()))
		}

		relay, err := agent.Open(t.Context(), agent.Config{
			Members: join, Listen: "10.0.2.1:7400", Network: c.net.Host("10.0.2.1"),
		})
		if err != nil {
			t.Fatal(err)
		}
		defer relay.Close()
		behind := openNode(t, Config{
			Role: Agent, Join: []string{relay.Addr().String()}, Network: c.net.Host("10.0.1.2"),
		})
		ready(t, behind)
		if v, _, err := behind.Get(t.Context(), "/config/a"); string(v) != "1" ||
			relay.Agents() != 1 {
			t.Errorf("Get(/config/a) through a relay with %d agents = %q, %v, want 1 agent and value 1",
				relay.Agents(), v, err)
		}

		m := c.members[0].current()
		want := m.Settings().Routes
		for i := range want {
			want[i].History, want[i].HistoryAge = 0, 0 // agents do not receive these fields
		}
		if got := n.Settings().Routes; !slices.Equal(got, want) {
			t.Errorf("routes %v, want %v", got, want)
		}
		if c := n.Tier().Contract(tiers.OwnPath); c.Tier != TierReadonly {
			t.Errorf("tier of %s on an agent = %s, want readonly", tiers.OwnPath, c.Tier)
		}
		if got := n.Membership(); got != m.Membership() || got == "" {
			t.Errorf("Membership() = %q, want %q", got, m.Membership())
		}
		if s := n.Status(); !s.Ready || s.Role != Agent || s.Zxid == 0 || n.ReadyErr() != nil ||
			n.DiscoveryErr() != nil || n.QuorumLost() || n.ReadOnly() || n.Expelled() != nil {
			t.Errorf("Status() = %+v, want a ready, healthy agent with a zxid", s)
		}
		o, err := n.OutcomeOf(t.Context(), 0, 1, time.Time{}, false)
		if want, errAt := m.OutcomeOf(t.Context(), 0, 1, time.Time{}, false); o.Fate != want.Fate ||
			(err == nil) != (errAt == nil) {
			t.Errorf("OutcomeOf = %+v, %v, want the member's result %+v, %v", o, err, want, errAt)
		}
		if n.Addr() != nil || n.MemberList(t.Context()) != nil || n.SessionList() != nil ||
			n.Number("m1") != 0 || n.Metrics() != (Metrics{}) {
			t.Error("Addr, MemberList, SessionList, Number or Metrics is nonzero on an agent, want zero values")
		}
		for desc, err := range map[string]error{
			"backup":  second(n.Backup(t.Context(), new(bytes.Buffer), false)),
			"restore": second(n.Restore(t.Context(), new(bytes.Buffer))),
			"routes":  second(n.ChangeRoutes(t.Context(), RouteChange{})),
			"upgrade": second(n.Upgrade(t.Context())),
			"config":  second(n.Reconfig(t.Context(), tiers.Reconfig{})),
			"outcome": second(n.Outcome(t.Context(), tiers.WriteID{})),
			"remove":  n.ChangeMember(t.Context(), "m1", RemoveMember, false),
			"leave":   n.Leave(t.Context(), false),
		} {
			if !errors.Is(err, ErrNotMember) {
				t.Errorf("%s on an agent = %v, want ErrNotMember", desc, err)
			}
		}
		next, stop := iter.Pull2(n.Watch(t.Context(), "/config/a"))
		defer stop()
		if e, err, _ := next(); err != nil || string(e.Value) != "1" {
			t.Errorf("first watch event = %+v, %v, want value 1", e, err)
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		if _, _, err := n.Get(t.Context(), "/config/a"); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Get after Close = %v, want ErrClosed", err)
		}
	})
}

// An agent that has neither the cluster key nor a certificate is rejected, and Ready returns why.
func TestAgentNodeAuthenticatesWithKeyOrCertificate(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte(NewKey()), 0o600); err != nil {
		t.Fatal(err)
	}
	one := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", KeyFile: key})
	ready(t, one)
	join := []string{one.Addr().String()}
	ready(t, openNode(t, Config{Role: Agent, Join: join, KeyFile: key}))
	without := openNode(t, Config{Role: Agent, Join: join})
	until(t, "the agent without a key is rejected", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		err := without.Ready(ctx)
		if err == nil {
			t.Fatal("Ready without a key = nil, want an error")
		}
		return strings.Contains(err.Error(), "certificates")
	})
	ca := newCA(t)
	two := openNode(t, Config{
		Name: "two", Dir: t.TempDir(), Bind: "127.0.0.1:0", KeyFile: key,
		TLS: tlsFiles(t, ca, certs.Holder{Name: "two", Member: true}, year),
	})
	ready(t, openNode(t, Config{
		Role: Agent, Join: []string{two.Addr().String()}, KeyFile: key,
		TLS: tlsFiles(t, ca, certs.Holder{Name: "web"}, year),
	}))
	for _, files := range []TLS{{}, tlsFiles(t, ca, certs.Holder{Name: "three", Member: true},
		year)} {
		ready(t, openNode(t, Config{
			Role: Auto, Dir: t.TempDir(), Bind: "127.0.0.1:0", KeyFile: key, TLS: files,
		}))
	}
	for _, c := range []Config{
		{Role: Agent}, {Role: Agent, Join: []string{"nowhere"}}, {Role: "chief"},
		{Role: Agent, Join: join, KeyFile: "missing"}, {Role: Agent, Join: join, Tick: -1},
	} {
		if n, err := Open(t.Context(), c); err == nil {
			n.Close()
			t.Errorf("Open(%+v) succeeded, want an error", c)
		}
	}
}
