package agentclient

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// A request is privileged only if a trusted agent claims that, or if the agent itself is a super
// user and does not make the request anonymously.
func TestAgentRequestIsPrivilegedOnlyIfMemberTrustsIt(t *testing.T) {
	super, anyone := []tiers.Identity{{Scheme: "super"}}, []tiers.Identity{tiers.Anyone}
	tag := []tiers.Identity{tiers.Tag("super")}
	named := agentserver.Agent{Name: "super", Identities: []tiers.Identity{{Scheme: "x509", ID: "super"}}}
	for name, test := range map[string]struct {
		agent  agentserver.Agent
		caller []tiers.Identity
		want   error
	}{
		"anonymous agent, no caller":    {agentserver.Agent{}, nil, tiers.ErrNoAuth},
		"anonymous agent, super caller": {agentserver.Agent{}, super, tiers.ErrNoAuth},
		"named agent, no caller":        {named, nil, tiers.ErrNoAuth},
		"named agent, super caller":     {named, super, tiers.ErrNoAuth},
		"trusted agent, no caller":      {agentserver.Agent{Trusted: true}, nil, tiers.ErrNoAuth},
		"trusted agent, anyone":         {agentserver.Agent{Trusted: true}, anyone, tiers.ErrNoAuth},
		"trusted agent, tag":            {agentserver.Agent{Trusted: true}, tag, tiers.ErrNoAuth},
		"trusted agent, super caller":   {agentserver.Agent{Trusted: true}, super, nil},
		"super agent, anyone":           {agentserver.Agent{Identities: super}, anyone, tiers.ErrNoAuth},
		"super agent, no caller":        {agentserver.Agent{Identities: super}, nil, nil},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 1, memtier.Options{})
				op := create("/private", tiers.Persistent)
				op.ACL = []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "digest", ID: "ann:hash"}}}
				if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
					t.Fatal(err)
				}
				h.identity = test.agent
				c := h.client()
				_, err := c.Read(t.Context(), tiers.Query{Path: op.Path, Want: tiers.WantData, Caller: test.caller})
				if !errors.Is(err, test.want) {
					t.Errorf("read = %v, want %v", err, test.want)
				}
				set := tiers.Op{Kind: tiers.OpSetData, Path: op.Path, Version: tiers.AnyVersion}
				_, err = tiers.Do(t.Context(), c, tiers.Txn{Caller: test.caller, Ops: []tiers.Op{set}})
				if !errors.Is(err, test.want) {
					t.Errorf("write = %v, want %v", err, test.want)
				}
			})
		})
	}
}
