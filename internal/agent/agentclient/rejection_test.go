package agentclient

import (
	"testing"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/tiers"
)

func TestOnlyUnusableReplicaTakesConnectedAgentOffline(t *testing.T) {
	type query = protocol.Query
	starting, unavailable := &tiers.StaleError{}, tiers.ErrUnavailable
	for name, tc := range map[string]struct {
		q               query
		err             error
		hasQuorum, want bool
	}{
		"restarted":             {q: query{Path: "/config", After: 1}, err: starting, want: true},
		"behind the reader":     {q: query{Path: "/config"}, err: unavailable, want: true},
		"behind a watch":        {q: query{Path: "/", Watch: protocol.WatchSpec{Rearm: true}}, err: unavailable, want: true},
		"with a quorum":         {q: query{Path: "/config"}, err: starting, hasQuorum: true},
		"max-staleness":         {q: query{Path: "/config"}, err: &tiers.StaleError{Known: true}},
		"behind a failed write": {q: query{Path: "/config", After: 1}, err: unavailable},
		"rate limit":            {q: query{Path: "/config"}, err: &tiers.LimitedError{}},
		"fresh read":            {q: query{Path: "/config", Fresh: true}, err: unavailable},
		"strong read":           {q: query{Path: "/"}, err: unavailable},
		"eventual read":         {q: query{Path: "/services"}, err: unavailable},
		"missing znode":         {q: query{Path: "/config"}, err: tiers.ErrNoNode},
	} {
		t.Run(name, func(t *testing.T) {
			c := new(Client)
			c.routes.init(map[string]tiers.Contract{
				"/":         {Tier: "strong", ReplicatedZxids: true, Linearizable: true},
				"/config":   {Tier: "readonly", ReplicatedZxids: true},
				"/services": {Tier: "eventual"},
			})
			c.rpc.link = new(protocol.Link)
			for cause, end := range map[string]func(){
				"a quorum":     func() { c.topology.setMembers(nil, false) },
				"a new commit": func() { c.seen.Add(1) },
			} {
				c.topology.setMembers(nil, !tc.hasQuorum)
				c.recordRejection(&tc.q, new(tiers.View), tc.err)
				if got := c.ReplicaUnavailable(); got != tc.want {
					t.Errorf("ReplicaUnavailable() = %t, want %t", got, tc.want)
				}
				end()
				if c.ReplicaUnavailable() {
					t.Errorf("ReplicaUnavailable() = true after %s, want false", cause)
				}
			}
		})
	}
}
