//go:build integration || long

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// unusedAddress returns a loopback address that stays free while its server restarts.
func unusedAddress(t *testing.T) string {
	t.Helper()
	addr, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// expectOutput runs a command, and checks its exit code and that it prints each of the texts.
func expectOutput(t *testing.T, line string, wantCode int, texts ...string) (stdout string) {
	t.Helper()
	code, stdout, stderr := runStrata(splitCommand(line)...)
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(stdout+stderr), " "), text) {
			t.Errorf("strata %s printed:\n%s%swant %q", line, stdout, stderr, text)
		}
	}
	if code != wantCode {
		t.Fatalf("strata %s exited with %d, want %d:\n%s%s", line, code, wantCode, stdout, stderr)
	}
	return stdout
}

// httpBody returns the status code and the body of a GET request, or the error's text.
func httpBody(url string) string {
	r, err := http.Get("http://" + url)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	b, _ := io.ReadAll(r.Body)
	return fmt.Sprintf("%d %s", r.StatusCode, b)
}

// raftTerm returns the current term of a member.
func raftTerm(t *testing.T, m *member) uint64 {
	t.Helper()
	metrics := httpBody(m.addrs["admin"] + "/metrics")
	_, value, _ := strings.Cut(metrics, "\nstrata_raft_term ")
	var term uint64
	if _, err := fmt.Sscan(value, &term); err != nil {
		t.Fatalf("read the term from /metrics: %v in %.200s", err, metrics)
	}
	return term
}

// TestDivergedMemberIsReportedAndRepaired follows the repair in docs/troubleshooting.md. It creates
// the divergence by running two copies of a cluster, whose logs then have different entries with
// the same index and term, and by combining the voter of one copy with the non-voter of the other.
func TestDivergedMemberIsReportedAndRepaired(t *testing.T) {
	t.Parallel()
	root := t.TempDir()
	oneAddr, twoAddr, twoAdmin, twoZK := unusedAddress(t), unusedAddress(t), unusedAddress(t), unusedAddress(t)
	twoFlags := []string{"--bind", twoAddr, "--role", "replica", "--join", oneAddr,
		"--admin-listen", twoAdmin, "--zk-listen", twoZK, "--trust-loopback"}
	startOne := func(fork string) *member {
		return startMember(t, "one", filepath.Join(root, fork, "one"), "--bind", oneAddr,
			"--join", oneAddr, "--zk-listen", "127.0.0.1:0")
	}
	runCopy := func(fork, through string, commands ...string) (term uint64) {
		one := startOne(fork)
		two := startMember(t, "two", filepath.Join(root, fork, "two"), twoFlags...)
		for _, line := range commands {
			expectOutput(t, line+" --members "+through, 0)
		}
		expectOutput(t, "verify --admin "+twoAdmin, 0, "compared 2 of 2 members",
			"no differences found")
		two.stop()
		expectOutput(t, "verify --admin "+one.addrs["admin"], 1,
			"not compared: the member is unreachable", "incomplete")
		defer one.stop()
		return raftTerm(t, one)
	}
	runCopy("original", twoAddr, "set /value old")
	majority := []string{"set /value majority"}
	for i := range 10 { // makes this log the longer one
		majority = append(majority, fmt.Sprintf("set /other %d", i))
	}
	// On a busy machine, one copy can need a second election. Raft would then detect the conflict
	// by the terms, and the member would halt before any comparison of checksums.
	polltest.Until(t, "two copies with one term", time.Millisecond, 2*time.Minute, func() bool {
		for _, fork := range []string{"a", "b"} {
			dir, original := filepath.Join(root, fork), os.DirFS(filepath.Join(root, "original"))
			if err := errors.Join(os.RemoveAll(dir), os.CopyFS(dir, original)); err != nil {
				t.Fatal(err)
			}
		}
		// Writing through the other member makes the metadata differ, even if the zxids are equal.
		minorityTerm := runCopy("b", oneAddr, "set /value minority", "set /lost\u202e saved")
		return runCopy("a", twoAddr, majority...) == minorityTerm
	})

	// The quarantined member may never print its ready line, so startMember cannot run it.
	one, twoDir := startOne("a"), filepath.Join(root, "b", "two")
	ctx, cancel := context.WithCancel(t.Context())
	var two sync.WaitGroup
	defer two.Wait()
	defer cancel()
	two.Go(func() {
		execute(ctx, newRoot(), append([]string{"serve", "--name", "two", "--data-dir", twoDir},
			twoFlags...),
			io.Discard, t.Output())
	})
	polltest.Until(t, "the quarantine", 50*time.Millisecond, 20*time.Second, func() bool {
		return strings.Contains(httpBody(twoAdmin+"/metrics"), "strata_diverged 1") &&
			strings.Contains(httpBody(one.addrs["admin"]+"/v1/status"), "member two is quarantined")
	})
	if got := httpBody(twoAdmin + "/readyz"); !strings.HasPrefix(got, "503") ||
		!strings.Contains(got, "quarantined") {
		t.Errorf("/readyz = %q, want 503 with the quarantine", got)
	}
	if got := httpBody(twoAdmin + "/readyz?for=discovery"); !strings.HasPrefix(got, "200") {
		t.Errorf("/readyz?for=discovery = %q, want 200", got)
	}
	expectOutput(t, "status --admin "+twoAdmin, 3, "checksum diverged from the majority")
	expectOutput(t, "status --admin "+one.addrs["admin"], 0, "checksum matches the majority",
		"warning member two")
	expectOutput(t, "backup --stale "+filepath.Join(root, "backup")+" --admin "+twoAdmin, 1,
		"quarantined")
	expectOutput(t, "locks --admin "+twoAdmin, 1, "quarantined")
	for _, path := range []string{"/v1/locks", "/v1/shards", "/v1/shards?path=/value", "/v1/tree?path=/",
		"/v1/tree/find?below=/&like=value", "/v1/tree/value?path=/value"} {
		if got := httpBody(twoAdmin + path); !strings.HasPrefix(got, "503") ||
			!strings.Contains(got, "quarantined") {
			t.Errorf("GET %s = %q, want 503 with the quarantine", path, got)
		}
	}
	if got := httpBody(twoAdmin + "/commands/dump"); !strings.Contains(got, "quarantined") {
		t.Errorf("GET /commands/dump = %q, want the quarantine's error", got)
	}
	for _, addr := range []string{twoAdmin, one.addrs["admin"]} {
		expectOutput(t, "members --admin "+addr, 0, "two replica alive (quarantined)",
			"(leader) alive 0")
	}
	expectOutput(t, "get /value --members "+twoAddr+","+oneAddr, 0, "majority")
	expectOutput(t, "set /services/a up --members "+twoAddr, 0)
	client, _, err := zk.Connect([]string{twoZK, one.addrs["clients"]}, 10*time.Second,
		zk.WithLogInfo(false))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	polltest.Until(t, "a ZooKeeper client's failover", 50*time.Millisecond, 20*time.Second,
		func() bool {
			data, _, err := client.Get("/value")
			if err == nil && string(data) != "majority" {
				t.Fatalf("/value = %q, want majority", data)
			}
			return err == nil
		})

	expectOutput(t, "verify --admin "+twoAdmin, 3, "quarantined; not confirmed by a majority",
		`missing one does not exist "/lost\u202e"`, "data two version", "8 B /value",
		"metadata (the zxid")
	expectOutput(t, "verify --limit 1 --admin "+twoAdmin, 3, "only the first 1 are listed")
	expectOutput(t, "verify --limit 0 --admin "+twoAdmin, 1, "--limit 0")
	var report divergence.Report
	out := expectOutput(t, "verify -o json --admin "+one.addrs["admin"], 3)
	if err := json.Unmarshal([]byte(out), &report); err != nil ||
		report.Paths[0].Path != "/lost\u202e" {
		t.Errorf("JSON report = %s (%v), want the lost znode first", out, err)
	}

	cancel()
	two.Wait()
	startMember(t, "two", filepath.Join(root, "new"), twoFlags...)
	expectOutput(t, "verify --admin "+twoAdmin, 0, "compared 2 of 2 members", "no differences found")

	expectOutput(t, "recover --yes --data-dir "+twoDir, 0)
	salvage := startMember(t, "two", twoDir)
	expectOutput(t, "get /lost\u202e --members "+salvage.addrs["members"], 0, "saved")
	expectOutput(t, "get /value --members "+oneAddr, 0, "majority")
}
