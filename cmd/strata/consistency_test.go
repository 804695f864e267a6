package main

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// commandsWithoutData run a process or print only a confirmation, and so have no -o flag.
var commandsWithoutData = []string{
	"", "acl", "agent", "ca", "config", "config release", "config rule", "config sync",
	"leave", "lock", "man", "members demote", "members promote", "members remove", "serve",
	"prepare-stop", "services drain", "services register", "services remove",
	"export", "import", "migrate", "migrate abort", "migrate check", "migrate cutover",
	"migrate finalize", "migrate rollback", "migrate run", "migrate status",
}

func TestEveryCommandFollowsHelpFlagAndAliasConventions(t *testing.T) {
	t.Parallel()
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		words := strings.Fields(cmd.CommandPath())[1:]
		name := strings.Join(words, " ")
		if len(words) == 1 && cmd.GroupID == "" {
			t.Errorf("%q has no group", name)
		}
		if hasOutput := cmd.Flag("output") != nil; hasOutput ==
			slices.Contains(commandsWithoutData, name) {
			t.Errorf("%q: has -o is %v, which contradicts commandsWithoutData", name, hasOutput)
		}
		code, help, _ := runStrata(append(words, "--help")...)
		for line := range strings.SplitSeq(help, "\n") {
			if code != 0 || len(line) > 100 {
				t.Errorf("%q: exit code %d, help line of %d columns: %s", name, code, len(line),
					line)
			}
		}
		synonym := map[string]string{"rm": "remove", "remove": "rm", "ls": "list", "list": "ls"}
		if alias := synonym[cmd.Name()]; alias != "" {
			if found, _, _ := cmd.Parent().Find([]string{alias}); !cmd.HasAlias(alias) ||
				cmd.Parent() == cmd.Root() && found != cmd {
				t.Errorf("%q does not accept %q", name, alias)
			}
		}
		for wrong, right := range map[string]string{"admin": "members", "members": "admin"} {
			if cmd.Flag(wrong) == nil && cmd.Flag(right) != nil && name != "agent" {
				expectFailure(t, []string{"with --" + right}, append(words, "--"+wrong, "x")...)
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot())
}

func TestCommandsPrintOneJSONDocument(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Chdir(t.TempDir())
	write(t, "r.yaml", "name: r\nvalues: {/config/a: 1}\n")
	expectCommand(t, "config release apply r.yaml", 0, "")
	expectCommand(t, "backup b", 0, "")
	polltest.Until(t, "the leader has stored the routes", 10*time.Millisecond, time.Minute, func() bool {
		_, out, _ := runStrata("routes")
		return strings.Contains(out, "since ")
	})
	for line, key := range map[string]string{
		"version": "version", "key": "key", "backup verify b": "zxid", "upgrade": "level",
		"backup c": "zxid", "restore b --data-dir fresh": "zxid",
		"locks": "locks", "services policy api": "policy", "routes set /jobs=eventual": "routes",
		"config release diff r": "diff", "config release draft /config/a": "values",
	} {
		_, stdout, stderr := runStrata(splitCommand(line + " -o json")...)
		var document map[string]any
		if err := json.Unmarshal([]byte(stdout), &document); err != nil || document[key] == nil {
			t.Errorf("%s: no %q in %q: %v, %s", line, key, stdout, err, stderr)
		}
	}
	expectFailure(t, []string{"--admin-listen"}, "members", "--admin", m.addrs["members"])
}

func TestLocksCommandListsLocksMatchingFilter(t *testing.T) {
	m := startMember(t, "one", t.TempDir())
	a, err := agent.Open(t.Context(), agent.Config{Members: []string{m.addrs["members"]}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	held, err := lock.NewRW(a, "/locks/billing").Lock(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer held.Release(t.Context()) // Close would wait for it
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	for filter, want := range map[string]bool{"bill": true, "other": false} {
		code, stdout, stderr := runStrata("locks", filter)
		if code != 0 || strings.Contains(stdout, "/locks/billing  holds") != want {
			t.Errorf("locks %s: exit code %d, %q, %q, want the lock listed: %v",
				filter, code, stdout, stderr, want)
		}
	}
}

func TestAgentCheckFlagValidatesAndPrintsSettings(t *testing.T) {
	code, printed, stderr := runStrata("agent", "--check", "--members", "127.0.0.1:7401")
	if code != 0 || !strings.Contains(printed, "127.0.0.1:7401") {
		t.Fatalf("agent --check: exit code %d, %q, %q, want 0 and the settings",
			code, printed, stderr)
	}
	file := filepath.Join(t.TempDir(), "agent.yaml")
	write(t, file, printed)
	if _, again, stderr := runStrata("agent", "--check", "--config", file); again != printed {
		t.Errorf("the printed settings do not round-trip: %q, %s", again, stderr)
	}
	code, _, stderr = runStrata("agent", "--check", "--mirror", "x", "--zk-listen", "2181")
	if code != 1 || strings.Count(stderr, "\n") != 2 || !strings.Contains(stderr, "--zk-listen") {
		t.Errorf("exit code %d, %q, want two errors", code, stderr)
	}
	expectFailure(t, []string{"--member-tls-ca"}, "agent", "--check", "--member-token-file", file)
}
