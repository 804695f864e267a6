package main

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestMemberRegistersServicesUnderACLsAndReportsFailures(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "strata.yaml", "services:\n")
	m := startMember(t, "one", t.TempDir(), "--config", "strata.yaml")
	members := " --members " + m.addrs["members"]
	write(t, "team.login", "team:secret\n")
	expectCommand(t, "set /team 1 --login team.login"+members, 0, "")
	write(t, "strata.yaml", `services:
  - {name: /team/allowed, address: "127.0.0.1:1", login: team.login}
  - {name: /team/denied, address: "127.0.0.1:1"}
`)

	polltest.Until(t, "only the denied entry is failing", 50*time.Millisecond, 20*time.Second, func() bool {
		out := expectCommand(t, "status --admin "+m.addrs["admin"], 0, "")
		return strings.Count(out, " is failing: ") == 1 &&
			strings.Contains(out, `instance "127.0.0.1:1" of "/team/denied" is failing: "register`)
	})
	_, metrics := httpStatus(t, http.DefaultClient, "GET", "http://"+m.addrs["admin"]+"/metrics", "", "")
	if want := "\nstrata_registrations_failing 1\n"; !strings.Contains(metrics, want) {
		t.Errorf("/metrics lacks %q", want)
	}
	expectCommand(t, "ls /team/allowed --login team.login"+members, 0, "127.0.0.1:1")
}

func TestSyncReloadsWithServicesUnlessFlagOverridesIt(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Chdir(t.TempDir())
	members := startMember(t, "one", t.TempDir()).addrs["members"]
	expectCommand(t, "set /config/a 1 --members "+members, 0, "")
	write(t, "agent.yaml", "services:\n")
	plain, stop := startAgent(t, "--members", members, "--config", "agent.yaml")
	defer stop()
	overridden, stop := startAgent(t, "--members", members, "--config", "agent.yaml", "--sync", "/config/a=by-flag")
	defer stop()

	write(t, "agent.yaml", `{sync: [/config/a=by-file], services: [{name: web, address: "127.0.0.1:1", check-command: "false"}]}`)
	for file, agent := range map[string]map[string]string{"by-file": plain, "by-flag": overridden} {
		polltest.Until(t, "the agent has the service and syncs "+file, 50*time.Millisecond, 20*time.Second, func() bool {
			out := expectCommand(t, "status -o json --admin "+agent["admin"], 0, "")
			return strings.Contains(out, "/services/web") && strings.Contains(out, file)
		})
	}
}
