package server

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord"
)

func TestEnforcedAuthenticationClosesPeerPortOfAdoptedNode(t *testing.T) {
	t.Parallel()
	cfg := Config{ZKListen: "127.0.0.1:0", ZK: ZKConfig{EnforceAuthSchemes: []string{"digest"}}}
	member := openNode(t, memberConfig(t))
	start(t, member, cfg)
	_, err := agent.Open(t.Context(), agent.Config{Members: []string{member.Addr().String()}})
	if !errors.Is(err, agent.ErrRefused) {
		t.Errorf("Open of an anonymous agent = %v, want ErrRefused", err)
	}

	auto := memberConfig(t)
	auto.Role, auto.Voters = coord.Auto, 1
	_, err = Start(t.Context(), openNode(t, auto), cfg)
	if err == nil || !strings.Contains(err.Error(), "Config.KeyFile") {
		t.Errorf("Start with a fleet that has no key = %v, want an error that names KeyFile", err)
	}
}
