package settings

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestMemberSettingsReachNodeConfig(t *testing.T) {
	s, routes, err := parse(t, "bind: 0.0.0.0:7400\nadvertise: one:17400\njoin: [two:17400]\n"+
		"max-txn: 8388608\nmax-agents: 5\nsession-timeout: 30s\n")
	if err != nil {
		t.Fatal(err)
	}
	if c := s.NodeConfig(routes); c.Advertise != "one:17400" || c.MaxTxn != 8<<20 ||
		c.MaxAgents != 5 || c.SessionTimeout != 30*time.Second {
		t.Errorf("NodeConfig() = %+v, want the file's values", c)
	}
}

func TestInvalidMemberSettingsAreRejected(t *testing.T) {
	for _, c := range [][2]string{
		{"--advertise=one", "--advertise"},
		{"--advertise=one:0", "--advertise"},
		{"--advertise=[::]:1", "--advertise"},
		{"--advertise=one:1,two:1", "--advertise"},
		{"--bind=0.0.0.0:1 --join=two:1", "--advertise"},
		{"--advertise=one:1 --join=one:1 --bootstrap-expect=3", "the other voters"},
		{"--max-txn=1024", "--max-txn"},
		{"--max-txn=4194304 --max-frame=4194304", "--max-txn"},
		{"--container-check-interval=-1s", "--container-check-interval"},
		{"--max-agents=-1", "--max-agents"},
		{"--session-timeout=-1s", "--session-timeout"},
	} {
		_, _, err := parse(t, "", strings.Fields(c[0])...)
		if err == nil || !strings.Contains(err.Error(), c[1]) {
			t.Errorf("%s: error = %v, want one with %q", c[0], err, c[1])
		}
	}
}

func TestAgentSettingsReachAgentConfig(t *testing.T) {
	s, flags := &Agent{}, pflag.NewFlagSet("agent", pflag.ContinueOnError)
	s.Register(flags)
	args := []string{"--mirror-bytes=0", "--session-timeout=30s", "--failover-timeout=2s"}
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	if c, err := s.AgentConfig(); err != nil || c.MirrorBytes >= 0 ||
		c.SessionTimeout != 30*time.Second || c.Patience != 2*time.Second {
		t.Errorf("AgentConfig() = %+v, %v, want the flags' values", c, err)
	}
}

// Only an explicit interval delays the expiry of TTL znodes, even if it equals the default.
func TestContainerCheckIntervalIsPassedOnlyIfSet(t *testing.T) {
	for file, want := range map[string]time.Duration{"": 0, "container-check-interval: 1m\n": time.Minute} {
		s, routes, err := parse(t, file)
		if err != nil {
			t.Fatal(err)
		}
		if got := s.NodeConfig(routes).ContainerCheckInterval; got != want {
			t.Errorf("ContainerCheckInterval with the file %q = %v, want %v", file, got, want)
		}
	}
}
