package agentserver

import (
	"net"
	"testing"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

func TestClaimsCannotReplaceWhatMemberObserved(t *testing.T) {
	const peer, own = "10.0.0.5:40", "x509:CN=agent"
	for name, c := range map[string]struct {
		claim protocol.ClientClaim
		want  sessioninfo.Description
	}{
		"no claim":    {},
		"own session": {protocol.ClientClaim{Own: true}, sessioninfo.Description{Client: peer, Identity: own}},
		"client": {protocol.ClientClaim{Address: "10.9.9.9:1", Identity: "x509:CN=admin"},
			sessioninfo.Description{Client: "10.9.9.9:1", Identity: "x509:CN=admin"}},
	} {
		who := Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=agent"}}}
		from := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 5), Port: 40}
		ac := agentConn{description: describeAgent(from, &who, "10.7.7.7:1")}
		c.want.Agent, c.want.AgentIdentity = peer, own
		got, watches := ac.newClient(&c.claim).Get()
		if !got.Equal(c.want) || watches != sessioninfo.UnknownWatches {
			t.Errorf("%s: description = %+v with %d watches, want %+v", name, got, watches, c.want)
		}
	}
}
