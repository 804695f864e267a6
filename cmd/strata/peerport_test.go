package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// joinable lets other members join a member of startMember, whose --bind it repeats.
const joinable = "--join=127.0.0.1:0"

func TestPeerPortEnforcesACLsUnlessMembersCanJoin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		flags       []string
		trusts      bool // an anonymous agent may claim any identity
		commandExit int  // of reading a protected znode with the local token
	}{
		"default":            {commandExit: 1},
		"trusted loopback":   {flags: []string{"--trust-loopback"}, commandExit: 1},
		"untrusted loopback": {flags: []string{"--trust-loopback=false"}},
		"untrusted and join": {flags: []string{"--trust-loopback=false", joinable}},
		"join":               {flags: []string{joinable}, trusts: true, commandExit: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := startMember(t, "one", t.TempDir(), c.flags...)
			members, login := " --members "+m.addrs["members"], loginArgs(t, "alice")
			expectCommand(t, "set /secret 7"+members+login, 0, "")
			expectCommand(t, "get /secret"+members+login, 0, "7")
			expectCommand(t, "get /secret"+members+loginArgs(t, "bob"), 1, "")
			expectCommand(t, "get /secret"+members, c.commandExit, "")
			expectCommand(t, "acl set / world:anyone:r auth::cdrwa"+members, 1, "requires --login")
			expectCommand(t, "acl inherit on"+members, 0, "on")

			a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}})
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			_, err = a.Tier().Read(t.Context(), tiers.Query{Path: "/secret", Want: tiers.WantData,
				Caller: []tiers.Identity{identity.Super()}})
			if (err == nil) != c.trusts {
				t.Errorf("read as a super user without credentials = %v, want success: %v", err, c.trusts)
			}
			_, status, warnings := runStrata("status", "--admin", m.addrs["admin"])
			if warns := strings.Contains(status+warnings, "can act as a member"); warns != c.trusts {
				t.Errorf("status = %q, want a warning about --bind: %v", status+warnings, c.trusts)
			}
		})
	}
}

func TestEnforcedAuthenticationAdmitsOnlyCommandsWithTheToken(t *testing.T) {
	t.Parallel()
	for _, flag := range []string{"--log-level=error", "--trust-loopback=false", joinable} {
		t.Run(flag, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			m := startMember(t, "one", dir, "--enforce-auth-schemes", "digest", flag)
			members, login := " --members "+m.addrs["members"], loginArgs(t, "alice")
			expectCommand(t, "set /open 1"+members, 0, "")
			expectCommand(t, "set /secret 7"+members+login, 0, "")
			expectCommand(t, "get /secret"+members+loginArgs(t, "bob"), 1, "")

			_, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}})
			if !errors.Is(err, agent.ErrRefused) {
				t.Errorf("Open of an anonymous agent = %v, want ErrRefused", err)
			}
			tokens, _ := filepath.Glob(filepath.Join(dir, "admin-peer-*.token"))
			for _, file := range tokens {
				if err := os.Remove(file); err != nil {
					t.Fatal(err)
				}
			}
			expectCommand(t, "get /open"+members, 1, "refuses anonymous agents and commands")
			expectCommand(t, "get /open"+members+login, 1, "refuses anonymous agents and commands")
		})
	}
}
