package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

func withSubcommands(cmd *cobra.Command) []*cobra.Command {
	all := []*cobra.Command{cmd}
	for _, sub := range cmd.Commands() {
		all = append(all, withSubcommands(sub)...)
	}
	return all
}

func TestEveryClientCommandHasEffect(t *testing.T) {
	effects := commandEffects()
	for _, cmd := range withSubcommands(newRoot()) {
		path := cmd.CommandPath()
		isClient := cmd.Flag("members") != nil && path != "strata agent"
		if _, classified := effects[path]; classified != isClient {
			t.Errorf("%s is in commandEffects = %v, want %v", path, classified, isClient)
		}
		delete(effects, path)
	}
	for path := range effects {
		t.Errorf("commandEffects has %q, which is not a command", path)
	}
}

func TestEveryDurationAndSizeFlagAcceptsDaysAndFractions(t *testing.T) {
	for _, cmd := range withSubcommands(newRoot()) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			var err error
			switch unit, _ := pflag.UnquoteUsage(f); {
			case f.Value.Type() == "duration":
				err = f.Value.Set("1d")
			case unit == "BYTES", f.Name == "memory-limit":
				err = f.Value.Set("64.5Mi")
				if err != nil && strings.Contains(err.Error(), "at most") {
					err = f.Value.Set("4.5Mi")
				}
			}
			if err != nil {
				t.Errorf("%s --%s: %v", cmd.CommandPath(), f.Name, err)
			}
		})
	}
}

// startTarget starts a member that both data and admin commands use.
func startTarget(t *testing.T, args ...string) *member {
	t.Helper()
	m := startMember(t, "one", t.TempDir(), args...)
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_ADMIN", m.addrs["admin"])
	polltest.Until(t, "the routes are stored", 10*time.Millisecond, time.Minute, func() bool {
		_, out, _ := runStrata("routes")
		return strings.Contains(out, "since ")
	})
	return m
}

func TestDestructiveCommandsNameTheirCluster(t *testing.T) {
	m, file := startTarget(t), filepath.Join(t.TempDir(), "b")
	expectCommand(t, "set /x 1", 0, "")
	expectCommand(t, "backup "+file, 0, "")
	for _, line := range []string{"restore " + file + " --yes", "routes set /a=readonly --yes",
		"routes remove /a --yes", "leave",
		"migrate finalize --yes", "rm -r /x --dry-run", "rm -r /x", "backup --stale " + file} {
		_, _, stderr := runStrata(splitCommand(line)...)
		if want := "cluster of member one, at " + m.addrs["members"]; !strings.Contains(stderr, want) {
			t.Errorf("%s: stderr = %q, want %q", line, stderr, want)
		}
	}
}

func TestOnlyReadingCommandsAcceptTrailingSlash(t *testing.T) {
	startTarget(t)
	expectCommand(t, "set /config/a/b 1", 0, "")
	for _, command := range []string{"get", "ls", "ls -r", "stat", "acl get", "config get",
		"config log", "config release draft /config/a/b/", "services policy", "services drains",
		"sessions --path"} {
		expectCommand(t, command+" /config/a/", 0, "")
	}
	for _, line := range []string{"rm -r /config/a/", "rm -r /config/a/ --dry-run", "set /config/a/ 1",
		"config set /config/a/ 1", "acl set /config/a/ world:anyone:r", "services remove api/",
		"services policy api/ fail-closed"} {
		expectCommand(t, line, 1, "")
	}
	expectCommand(t, "get /config/a/b", 0, "1")
}

func TestRemoveDryRunListsZnodesAndKeepsThem(t *testing.T) {
	startTarget(t)
	expectCommand(t, "set /app/a/x 1", 0, "")
	expectCommand(t, "set /app/a-b 1", 0, "")
	expectCommand(t, "rm -r /app --dry-run", 0, "/app\n/app/a\n/app/a/x\n/app/a-b\n")
	expectCommand(t, "rm /app/a/x --dry-run -o json", 0, `"would_delete":["/app/a/x"]`)
	expectCommand(t, "rm /app --dry-run", 1, "use -r")
	expectCommand(t, "rm -r /missing --dry-run", 3, "")
	expectCommand(t, "get /app/a/x", 0, "1")
}

func TestRecursiveRemoveHonorsConditions(t *testing.T) {
	startTarget(t)
	expectCommand(t, "set /app/a/x 1", 0, "")
	for _, condition := range []string{"--if-version 1", "--if-created-zxid 0", "--if-created-zxid 0x7fff"} {
		expectCommand(t, "rm -r /app "+condition, 1, "version")
	}
	expectCommand(t, "rm -r /app --if-version 0 --dry-run", 1, "dry-run")
	expectCommand(t, "get /app/a/x", 0, "1")

	var stat struct {
		CreatedZxid string `json:"created_zxid"`
	}
	out := expectCommand(t, "stat /app -o json", 0, "")
	if err := json.Unmarshal([]byte(out), &stat); err != nil {
		t.Fatal(err)
	}
	expectCommand(t, "rm -r /app --if-version 0 --if-created-zxid "+stat.CreatedZxid, 0, "")
	expectCommand(t, "get /app", 3, "")
}

func TestRecursiveRemoveExplainsRouteInSubtree(t *testing.T) {
	startTarget(t)
	expectCommand(t, "set /app/a 1", 0, "")
	expectCommand(t, "routes set /app/ev=eventual --yes", 0, "")
	expectCommand(t, "rm -r /app", 1, "remove the route")
	expectCommand(t, "routes remove /app/ev --yes", 0, "")
	expectCommand(t, "rm -r /app", 0, "")
}

func TestMoveDeletesHiddenZnodesOnlyOnRequest(t *testing.T) {
	m := startTarget(t)
	expectCommand(t, "set /jobs/a kept", 0, "")
	expectCommand(t, "routes set /jobs=eventual --hide --yes", 0, "")
	expectCommand(t, "routes set /jobs=strong --move --yes", 1, "--discard-hidden")
	url := "http://" + m.addrs["admin"] + "/v1/routes?set=/jobs=strong&move=true&dry=true"
	_, body := httpStatus(t, http.DefaultClient, http.MethodPost, url, localTokenOf(t, m), "")
	if !strings.Contains(body, "would delete 2 znodes") {
		t.Errorf("dry run over HTTP = %s, want an obstacle", body)
	}
	expectCommand(t, "routes set /jobs=strong --hide --yes", 0, "")
	expectCommand(t, "get /jobs/a", 0, "kept")
	expectCommand(t, "routes set /jobs=eventual --hide --yes", 0, "")
	expectCommand(t, "routes set /jobs=strong --move --discard-hidden --yes", 0, "deletes 2 znodes")
	expectCommand(t, "get /jobs/a", 3, "")
}

func TestRouteChangeNamesRemovedOptions(t *testing.T) {
	startTarget(t)
	expectCommand(t, "routes set /a=readonly,max-staleness=1d,history=5 /b=eventual,allow-locks --yes", 0, "")
	for change, want := range map[string][]string{
		"set /a=readonly":                   {"max-staleness=24h0m0s from /a"},
		"set /a/x=readonly -o json":         {"max-staleness=24h0m0s from /a/x"},
		"set /a=readonly,max-staleness=30s": nil,
		"set /b=eventual":                   {"allow-locks from /b"},
		"remove /a":                         {"max-staleness=24h0m0s from /a", "history=5 from /a"},
	} {
		var got []string
		for line := range strings.Lines(expectCommand(t, "routes "+change, 1, "--yes")) {
			if _, option, ok := strings.Cut(line, "removes the option "); ok {
				got = append(got, strings.TrimSpace(option))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("routes %s removes %q, want %q", change, got, want)
		}
	}
}

func TestChildCountIncludesEachMountOnce(t *testing.T) {
	startTarget(t)
	expectCommand(t, "set /services/app/a 1", 0, "")
	expectCommand(t, "set /jobs/a 1", 0, "")
	expectCommand(t, "stat / -o json", 0, `"num_children":3`)
	expectCommand(t, "routes set /services/app=strong --move --yes", 0, "")
	expectCommand(t, "stat / -o json", 0, `"num_children":3`)
	expectCommand(t, "routes set /jobs=eventual --hide --yes", 0, "")
	expectCommand(t, "get / -o json", 0, `"num_children":3`)
}

func TestRestoreNamesLockHoldersAndCanSkipTheWait(t *testing.T) {
	m := startTarget(t, "--zk-listen", "127.0.0.1:0", "--min-session-timeout", "1d",
		"--max-session-timeout", "1d", "--session-timeout", "1d")
	file := filepath.Join(t.TempDir(), "b")
	expectCommand(t, "backup "+file, 0, "")
	holder := connectZK(t, m.addrs["clients"])
	if _, err := holder.Create("/lock", nil, zk.FlagEphemeral, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	session := tiers.SessionID(holder.SessionID()).String() + ", timeout 24h"
	expectCommand(t, "restore "+file, 1, session)
	expectCommand(t, "restore "+file+" --yes --no-wait --timeout 1m", 0, session)
	expectCommand(t, "stat /lock", 3, "")
}

func TestRestoreReportsUnknownOutcomeIfConnectionBreaks(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			panic(http.ErrAbortHandler)
		}
	}))
	defer member.Close()
	expectCommand(t, "restore - --yes --admin "+member.URL, 1, "outcome unknown")
}
