package zkcompat_test

import (
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/zkhost"
	"github.com/strata-coord/strata/zkcompat"
)

func enableAllWords(c *testConfig) { c.FourLetterWords = []string{"*"} }

func TestWordsThatListSessionsOrChangeStateAreOffByDefault(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	var off []string
	for _, w := range zkcompat.WordNames() {
		if ts.fourLetterWord(w) == w+" is not executed because it is not in the whitelist.\n" {
			off = append(off, w)
		}
	}
	if want := []string{"cons", "crst", "dump", "srst", "stmk", "wchc", "wchp"}; !slices.Equal(off, want) {
		t.Errorf("disabled words = %q, want %q", off, want)
	}
}

func TestFourLetterWordsMatchZooKeeperFormat(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, enableAllWords)
	c := ts.connect()
	c.do(create("/a", ""), jute.CodeOK)
	c.do(get("/a", true), jute.CodeOK)
	const (
		version = `3\.9\.3-strata-0\.1, built on 01/02/2025 03:03 GMT\n`
		summary = `Latency min/avg/max: \d+/\d+\.\d+/\d+\nReceived: 3\nSent: 3\nConnections: 2\nOutstanding: 0\nZxid: 0x1\nMode: standalone\nNode count: \d+\n`
		addr    = `127\.0\.0\.1:\d+`
	)
	for _, x := range []struct{ word, pattern string }{
		{"ruok", `imok`},
		{"isro", `rw`},
		{"srvr", `Zookeeper version: ` + version + summary},
		{"stat", `Zookeeper version: ` + version + `Clients:\n( /` + addr + `\[[01]\]\(queued=0,recved=\d+,sent=\d+\)\n){2}\n` + summary},
		{"cons", ` /` + addr + `\[1\]\(queued=0,recved=2,sent=2,sid=0x[0-9a-f]+,lop=GETD,est=\d+,to=30000,lcxid=0x2,lzxid=0x1,lresp=\d+,llat=\d+,minlat=\d+,avglat=\d+,maxlat=\d+\)\n /` + addr + `\[0\]\(queued=0,recved=0,sent=0\)\n\n`},
		{"wchs", `1 connections watching 1 paths\nTotal watches:1\n`},
		{"dirs", `datadir_size: 0\nlogdir_size: 0\n`},
		{"conf", `clientPort=\d+\nsecureClientPort=-1\ndataDir=\ndataDirSize=0\ndataLogDir=\ndataLogSize=0\ntickTime=2000\nmaxClientCnxns=0\nminSessionTimeout=4000\nmaxSessionTimeout=40000\nclientPortListenBacklog=-1\nserverId=1\n\n`},
		{"envi", `Environment:\nzookeeper\.version=` + version + `host\.name=.*\n(.*=.*\n){16}`},
		{"dump", `SessionTracker dump:\nSession Sets \(0\)/\(0\):\nephemeral nodes dump:\nSessions with Ephemerals \(0\):\nConnections dump:\n` +
			`Connections Sets \(\d\)/\(2\):\n([12] expire at .*:\n(\tip: /` + addr + ` sessionId: 0x[0-9a-f]+\n)+)+\n`},
		{"hash", ``},
		{"gtmk", `306`},
		{"\xff\xf4\xff\xfd", ``},
		{"ruok\n", `imok`},
		{"xxxx", ``},
		{"RUOK", ``},
		{"srst", `Server stats reset\.\n`},
		{"crst", `Connection stats reset\.\n`},
	} {
		got := ts.fourLetterWord(x.word)
		if !regexp.MustCompile(`\A` + x.pattern + `\z`).MatchString(got) {
			t.Errorf("%q = %q, want a match for %s", x.word, got, x.pattern)
		}
	}
	c.write([]byte("ruok")) // after the handshake, this is an invalid frame length
	c.expectClosed()
}

func TestMntrReportsServerMetrics(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.connect()
	c.do(create("/a", "data"), jute.CodeOK)
	got := ts.fourLetterWord("mntr")
	keys := map[string]string{}
	var order []string
	for line := range strings.Lines(got) {
		k, v, ok := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		if !ok || !strings.HasPrefix(k, "zk_") || v == "" {
			t.Errorf("mntr line = %q, want a zk_ key, a tab and a value", line)
		}
		keys[k] = v
		order = append(order, k)
	}
	if len(order) < 2 || order[0] != "zk_version" || order[1] != "zk_server_state" {
		t.Errorf("mntr keys = %v, want zk_version and zk_server_state first", order)
	}
	for k, want := range map[string]string{
		"zk_server_state": "standalone", "zk_num_alive_connections": "2",
		"zk_outstanding_requests": "0", "zk_packets_received": "2",
		"zk_approximate_data_size": "4", "zk_watch_count": "0", "zk_ephemerals_count": "0",
		"zk_connection_drop_probability": "0.0",
	} {
		if keys[k] != want {
			t.Errorf("%s = %q, want %q", k, keys[k], want)
		}
	}
	leader := newTestServer(t, func(c *testConfig) {
		c.Info = func() zkhost.Info {
			return zkhost.Info{Mode: "leader", Version: "0.1 beta/2", Followers: 2,
				SyncedFollowers: 1, Started: time.Now()}
		}
	})
	got = leader.fourLetterWord("mntr")
	for _, want := range []string{"3.9.3-strata-0.1-beta-2, built",
		"\nzk_peer_state\tleading - broadcast\n", "\nzk_synced_followers\t1\n",
		"\nzk_followers\t2\n", "\nzk_learners\t2\n", "\nzk_uptime\t"} {
		if !strings.Contains(got, want) {
			t.Errorf("the leader's mntr output does not contain %q: %s", want, got)
		}
	}
	if got := leader.fourLetterWord("srvr"); !strings.Contains(got, "Mode: leader\n") ||
		!strings.Contains(got, "\nProposal sizes last/min/max: ") {
		t.Errorf("srvr = %q, want leader mode and proposal sizes", got)
	}
}

func TestFragmentedFourLetterWordIsServedAfterHalfClose(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t)
	c := ts.dial()
	for _, b := range []byte("ruok") {
		c.write([]byte{b})
	}
	if err := c.nc.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 10)
	if n, _ := c.nc.Read(b); string(b[:n]) != "imok" {
		t.Errorf("ruok = %q, want imok", b[:n])
	}
}

func TestGoClientParsesFourLetterWords(t *testing.T) {
	t.Parallel()
	ts := newTestServer(t, enableAllWords)
	c := ts.connect()
	c.expectReply(c.send(jute.OpSync, jute.AppendString(nil, "/")), jute.CodeOK)
	servers := []string{ts.server.Addr().String()}
	if ok := zk.FLWRuok(servers, testTimeout); !ok[0] {
		t.Error("FLWRuok() = false, want true")
	}
	stats, ok := zk.FLWSrvr(servers, testTimeout)
	if !ok || stats[0].Error != nil || stats[0].Mode != zk.ModeStandalone ||
		stats[0].Version != "3.9.3-strata-0.1" {
		t.Errorf("FLWSrvr() = %+v, want a standalone server of version 3.9.3-strata-0.1", stats[0])
	}
	// The library cannot parse the line for its own connection, which has no session. It fails in
	// the same way against ZooKeeper.
	if cons, _ := zk.FLWCons(servers, testTimeout); len(cons[0].Clients) != 1 ||
		cons[0].Clients[0].SessionID != c.SessionID {
		t.Errorf("FLWCons() = %+v, want one client with session %#x", cons[0], c.SessionID)
	}
}
