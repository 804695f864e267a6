package zkcompat_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

// lastContact is when the server last received a request from the sample sessions.
var lastContact = time.Date(2026, 11, 23, 4, 7, 29, 0, time.UTC)

func sampleSessions() []zkhost.Session {
	return []zkhost.Session{
		{ID: 0x11, Timeout: 4 * time.Second, Heard: lastContact, Ephemerals: []string{"/a", "/services/b"}},
		{ID: 0x12, Timeout: 4 * time.Second, Heard: lastContact.Add(time.Second - time.Millisecond)},
		{ID: 0x13, Timeout: 10 * time.Second, Heard: lastContact},
		// This session is known only as the owner of an ephemeral.
		{ID: 0x14, Ephemerals: []string{"/services/c"}},
	}
}

func TestDumpListsSessionsAndEphemerals(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) {
		c.SessionList, c.FourLetterWords = sampleSessions, []string{"dump"}
	})
	got := ts.fourLetterWord("dump")
	const want = "SessionTracker dump:\nSession Sets (2)/(3):\n" +
		"2 expire at Mon Nov 23 04:07:34 UTC 2026:\n\t0x11\n\t0x12\n1 expire at Mon Nov 23 04:07:40 UTC 2026:\n\t0x13\n" +
		"ephemeral nodes dump:\nSessions with Ephemerals (2):\n0x11:\n\t/a\n\t/services/b\n0x14:\n\t/services/c\nConnections dump:\nConnections Sets (1)/(1):\n"
	if !strings.HasPrefix(got, want) {
		t.Errorf("dump = %q, want prefix %q", got, want)
	}
}

func TestFourLetterWordsAndAdminCommandsReportWatches(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.FourLetterWords = []string{"*"} })
	a, b := ts.connect(), ts.connect()
	if a.SessionID > b.SessionID {
		a, b = b, a
	}
	a.do(create("/a", ""), jute.CodeOK)
	a.do(get("/a", true), jute.CodeOK)
	a.do(exists("/missing", true), jute.CodeNoNode)
	b.do(get("/a", true), jute.CodeOK)
	b.do(jute.NodeOp{Op: jute.OpGetChildren, Path: "/", Watch: true}, jute.CodeOK) // not a data watch
	b.expectReply(b.send(jute.OpAddWatch, jute.AppendInt(jute.AppendString(nil, "/"),
		jute.AddRecursive)), jute.CodeOK)
	for word, want := range map[string]string{
		"wchs": "2 connections watching 3 paths\nTotal watches:4\n",
		"wchc": fmt.Sprintf("0x%x\n\t/a\n\t/missing\n0x%x\n\t/\n\t/a\n\n", a.SessionID, b.SessionID),
		"wchp": fmt.Sprintf("/\n\t0x%x\n/a\n\t0x%x\n\t0x%x\n/missing\n\t0x%x\n\n", b.SessionID,
			a.SessionID, b.SessionID, a.SessionID),
	} {
		if got := ts.fourLetterWord(word); got != want {
			t.Errorf("%s = %q, want %q", word, got, want)
		}
	}
	for name, want := range map[string]string{
		"watch_summary":         `{"num_connections":2,"num_paths":3,"num_total_watches":4}`,
		"watches":               fmt.Sprintf(`{"session_id_to_watched_paths":{"%d":["/a","/missing"],"%d":["/","/a"]}}`, a.SessionID, b.SessionID),
		"watches_by_path":       fmt.Sprintf(`{"path_to_session_ids":{"/":[%d],"/a":[%d,%d],"/missing":[%d]}}`, b.SessionID, a.SessionID, b.SessionID, a.SessionID),
		"is_read_only":          `{"read_only":false}`,
		"get_trace_mask":        `{"tracemask":306}`,
		"observers":             `{"synced_observers":0,"observers":[]}`,
		"voting_view":           `{"current_config":{}}`,
		"hash":                  `{"digests":[]}`,
		"dirs":                  `{"datadir_size":0,"logdir_size":0}`,
		"zabstate":              `{"voting":false,"zabstate":"","last_zxid":"0x1","zab_epoch":0,"zab_counter":1}`,
		"last_snapshot":         `{"zxid":"0x0","timestamp":0}`,
		"connection_stat_reset": `{}`,
	} {
		if got := ts.command(name); got != want {
			t.Errorf("command %s = %s, want %s", name, got, want)
		}
	}
}

// command runs an admin command and returns its result as JSON.
func (ts *testServer) command(name string) string {
	ts.t.Helper()
	fs, err := ts.server.Command(name, func(string) string { return "" })
	if err != nil {
		ts.t.Fatalf("Command(%s): %v", name, err)
	}
	b, err := json.Marshal(fs)
	if err != nil {
		ts.t.Fatal(err)
	}
	return string(b)
}

func TestFourLetterWordsSetTraceMaskAndHonorAllowlist(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) { c.FourLetterWords = []string{"stmk", "gtmk"} })
	if got := ts.fourLetterWord("stmk\x00\x00\x00\x00\x00\x00\x01\x02"); got != "258" {
		t.Errorf("stmk = %q, want 258", got)
	}
	if got := ts.fourLetterWord("gtmk"); got != "258" {
		t.Errorf("gtmk = %q, want 258", got)
	}
	if got := ts.fourLetterWord("ruok"); got != "ruok is not executed because it is not in the whitelist.\n" {
		t.Errorf("ruok = %q, want an allowlist rejection", got)
	}
	// srvr is always allowed
	if got := ts.fourLetterWord("srvr"); !strings.HasPrefix(got, "Zookeeper version: ") {
		t.Errorf("srvr = %q, want the version line", got)
	}
	if _, err := ts.server.Command("set_trace_mask", func(string) string { return "x" }); err == nil {
		t.Error("set_trace_mask with a non-numeric mask succeeded, want an error")
	}
	if fs, err := ts.server.Command("set_trace_mask",
		func(string) string { return "9" }); err != nil || fs[0].Value != int64(9) ||
		ts.fourLetterWord("gtmk") != "9" {
		t.Errorf("set_trace_mask = %v, %v; want mask 9, also from gtmk", fs, err)
	}
	if _, err := ts.server.Command("nosuch", nil); err == nil {
		t.Error("Command(nosuch) succeeded, want an error")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := zkcompat.Listen(zkcompat.Config{Listen: l, Tier: ts.tier, Sessions: ts.sessions,
		FourLetterWords: []string{"ruko"}}); err == nil || !strings.Contains(err.Error(), `"ruko"`) {
		t.Errorf("Listen() = %v, want an error that names the unknown word ruko", err)
	}
}

const memberList = "server.1=127.0.0.1:7401:7402:participant;127.0.0.1:2181\nserver.2=[fd00::2]:7401:7402:observer;[fd00::2]:2181\nversion=100000007"

func TestMonitoringReportsLeaderAndReadOnlyMode(t *testing.T) {
	t.Parallel()
	info := zkhost.Info{
		Mode: "leader", ID: 1, Synced: []int64{2}, Membership: memberList, LeaderID: 1, LeaderAddress: "[fd00::2]:7401",
		LastProposal: 89, MinProposal: 36, MaxProposal: 323,
		Voters: 2, Observers: 1, SyncedObservers: 1, LocalSessions: 5, Term: 4, Zxid: 7,
		Fsync: tiers.Measure{Count: 4, Sum: 6 * time.Millisecond, Max: 3 * time.Millisecond},
	}
	var readOnly atomic.Bool
	ts := newTestServer(t, func(c *testConfig) {
		c.Info = func() zkhost.Info { i := info; i.ReadOnly = readOnly.Load(); return i }
		c.ReadOnly = readOnly.Load
	})
	for word, want := range map[string]string{
		"srvr": `(?s)\nMode: leader\nNode count: 0\nProposal sizes last/min/max: 89/36/323\n$`,
		"conf": `(?s)serverId=1\ninitLimit=0\nsyncLimit=0\nelectionAlg=3\nelectionPort=7402\nquorumPort=7401\npeerType=0\nmembership: \n` + regexp.QuoteMeta(memberList) + `$`,
		"mntr": `(?s)\nzk_local_sessions\t5\n.*\nzk_quorum_size\t2\nzk_learners\t1\n.*\nzk_synced_observers\t1\n.*\nzk_last_proposal_size\t89\n.*\nzk_avg_fsynctime\t1\.5\nzk_min_fsynctime\t0\nzk_max_fsynctime\t3\nzk_cnt_fsynctime\t4\nzk_sum_fsynctime\t6\n`,
	} {
		if got := ts.fourLetterWord(word); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("%s = %q, want a match for %s", word, got, want)
		}
	}
	for name, want := range map[string]string{
		"leader":      `{"is_leader":true,"leader_id":1,"leader_ip":"fd00::2"}`,
		"voting_view": `{"current_config":{"1":{"server_addresses":["127.0.0.1:7401"],"election_addresses":["127.0.0.1:7402"],"client_address":"127.0.0.1:2181","learner_type":"PARTICIPANT"}}}`,
		"observers":   `{"synced_observers":1,"observers":[{"id":"2","address":"[fd00::2]:7401"}]}`,
		"zabstate":    `{"voting":true,"zabstate":"broadcast","last_zxid":"0x7","zab_epoch":4,"zab_counter":7}`,
	} {
		if got := ts.command(name); got != want {
			t.Errorf("command %s = %s, want %s", name, got, want)
		}
	}
	readOnly.Store(true)
	if got := ts.fourLetterWord("srvr"); !strings.Contains(got,
		"GMT\nREAD-ONLY mode; serving only read-only clients\nLatency") ||
		!strings.Contains(got, "\nMode: read-only\n") || strings.Contains(got, "Proposal") {
		t.Errorf("srvr = %q, want read-only mode without proposal sizes", got)
	}
	if got := ts.fourLetterWord("stat"); !strings.Contains(got,
		"GMT\nREAD-ONLY mode; serving only read-only clients\nClients:\n") {
		t.Errorf("stat = %q, want the read-only notice", got)
	}
	if got := ts.fourLetterWord("mntr"); !strings.Contains(got, "zk_server_state\tread-only\n") ||
		strings.Contains(got, "zk_peer_state") {
		t.Errorf("mntr = %q, want state read-only and no zk_peer_state", got)
	}
	if got := ts.fourLetterWord("isro"); got != "ro" {
		t.Errorf("isro = %q, want ro", got)
	}
}

// While the server is not ready, admin commands still return valid JSON, and four-letter words
// report that it is not serving.
func TestMonitoringWhileNotServing(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) {
		c.Ready = func() error { return errors.New("no") }
		c.FourLetterWords = []string{"*"}
	})
	for _, name := range zkcompat.CommandNames() {
		fs, err := ts.server.Command(name, func(string) string { return "1" })
		b, jsonErr := json.Marshal(fs)
		if failing := name == "leader" || name == "snapshot" ||
			name == "restore"; (err != nil) != failing || jsonErr != nil || !json.Valid(b) {
			t.Errorf("command %s: error %v, JSON error %v, result %s; want valid JSON and failure = %t", name, err, jsonErr, b, failing)
		}
	}
	serving := map[string]string{"ruok": "imok", "isro": "null", "gtmk": "1"}
	for _, word := range zkcompat.WordNames() {
		switch word {
		case "envi", "srst", "crst", "stmk":
			continue
		}
		want := "This ZooKeeper instance is not currently serving requests\n"
		if s, ok := serving[word]; ok {
			want = s
		}
		if got := ts.fourLetterWord(word); got != want {
			t.Errorf("%s = %q, want %q", word, got, want)
		}
	}
}

func TestDumpAcceptsTickBelowOneMillisecond(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, func(c *testConfig) {
		c.Tick, c.FourLetterWords = 500*time.Microsecond, []string{"dump"}
		c.SessionList = func() []zkhost.Session {
			return []zkhost.Session{{ID: 0xabc, Timeout: time.Second, Heard: time.Now()}}
		}
	})
	if got := ts.fourLetterWord("dump"); !strings.Contains(got, "\t0xabc\n") {
		t.Errorf("dump = %q, want session 0xabc", got)
	}
}
