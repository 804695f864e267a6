package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"
)

// These tests exercise the go-zookeeper API on one member, on three members, and during a leader
// failure.

// reconfigFlags enables reconfig, all four-letter words and fast container cleanup. The superuser's
// password is "test".
var reconfigFlags = []string{"--reconfig-enabled", "--four-letter-words", "*", "--super-digest",
	"super:D/InIHSb7yEEbrWz8b9l71RjZJU=", "--container-check-interval", "200ms"}

// clientPair is two clients that work below root, and whose members are not killed.
type clientPair struct {
	a, b *client
	root string
}

func TestGoZooKeeperClientWorksWithOneMember(t *testing.T) {
	t.Parallel()
	m := startOne(t, reconfigFlags...)
	testGoClient(t, func() {}, m)
	c := connect(t, 10*time.Second, m)
	authenticate(t, c, "super:test")
	if _, err := c.IncrementalReconfig(nil, []string{"2"}, -1); err == nil ||
		!strings.Contains(err.Error(), "-6") {
		t.Errorf("reconfig of a standalone member = %v, want code -6", err)
	}
}

// testGoClient runs all API cases with two clients, which must stay connected. It calls meanwhile
// while they contend for a lock.
func testGoClient(t *testing.T, duringContention func(), members ...*member) {
	t.Helper()
	p := clientPair{a: connect(t, 10*time.Second, members[0]),
		b: connect(t, 10*time.Second, members[len(members)-1]), root: "/gozk"}
	p.a.makePath(t, p.root)
	for _, c := range []struct {
		name string
		run  func(*testing.T, clientPair)
	}{
		{"lock", func(t *testing.T, p clientPair) { testLibraryLock(t, p, duringContention) }},
		{"modes", testCreateModes}, {"multi", testMulti}, {"watches", testWatches},
		{"acls", testACLs}, {"pipeline", testPipelining}, {"reaping", testReaping},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, p) })
	}
	t.Run("four-letter words", func(t *testing.T) { testFourLetterWords(t, members, p) })
	for _, c := range []*client{p.a, p.b} {
		if c.disconnects() != 0 || c.sessionsLost() != 0 {
			t.Errorf("client lost %d connections and %d sessions, want 0 and 0", c.disconnects(),
				c.sessionsLost())
		}
	}
}

// testFourLetterWords checks that the library can parse the responses to four-letter words.
func testFourLetterWords(t *testing.T, members []*member, p clientPair) {
	addrs := make([]string, len(members))
	for i, m := range members {
		addrs[i] = m.ZK
	}
	if ok := zk.FLWRuok(addrs, waitTimeout); slices.Contains(ok, false) {
		t.Errorf("FLWRuok() = %v, want all true", ok)
	}
	until(t, "srvr reports the leader", func() error {
		stats, ok := zk.FLWSrvr(addrs, waitTimeout)
		if !ok {
			return fmt.Errorf("FLWSrvr() failed: %+v", *stats[0])
		}
		modes := map[zk.Mode]int{}
		for i, s := range stats {
			modes[s.Mode]++
			busy := i == 0 // p.a is connected to the first member
			if !strings.HasPrefix(s.Version, "3.") || s.NodeCount < 5 || s.Counter < 1 ||
				busy && (s.Connections < 2 || s.Sent < 1000 || s.Received < 1000) {
				return fmt.Errorf("srvr = %+v, want version 3.x and counters that include the test's traffic",
					*s)
			}
		}
		if len(members) == 1 && modes[zk.ModeStandalone] != 1 ||
			len(members) > 1 &&
				(modes[zk.ModeLeader] != 1 || modes[zk.ModeFollower] != len(members)-1) {
			return fmt.Errorf("modes = %v, want one standalone member, or one leader and its followers",
				modes)
		}
		return nil
	})
	// Ignore the library's success flag. It cannot parse the line of the querying connection, which
	// has no session, from ZooKeeper either.
	conns, _ := zk.FLWCons(addrs[:1], waitTimeout)
	if !slices.ContainsFunc(conns[0].Clients, func(c *zk.ServerClient) bool {
		return c.SessionID == p.a.SessionID() && c.Timeout == 10000 && c.Received > 100 &&
			c.Sent >= c.Received
	}) {
		for _, c := range conns[0].Clients {
			t.Logf("%+v", *c)
		}
		t.Errorf("cons lacks session %#x with the expected timeout and counters: %v",
			p.a.SessionID(), conns[0].Error)
	}
}

// removeMember removes a member with reconfig, through a client of another member.
func removeMember(t *testing.T, c cluster, excluded *member) {
	t.Helper()
	k := connect(t, 10*time.Second, c.without(excluded)...)
	const config = "/zookeeper/config"
	data, stat, err := k.Get(config)
	if err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^server\.(\d+)=.*;` + regexp.QuoteMeta(excluded.ZK) + `$`).FindSubmatch(data)
	if line == nil {
		t.Fatalf("%s is missing from the configuration %q", excluded.ZK, data)
	}
	leaving := []string{string(line[1])}
	if _, err := k.IncrementalReconfig(nil, leaving, -1); !errors.Is(err, zk.ErrNoAuth) {
		t.Errorf("unauthenticated reconfig = %v, want ErrNoAuth", err)
	}
	authenticate(t, k, "super:test")
	if _, err := k.IncrementalReconfig(nil, leaving, stat.Mzxid-1); !errors.Is(err, zk.ErrBadVersion) {
		t.Errorf("reconfig with a stale version = %v, want ErrBadVersion", err)
	}
	done, err := k.IncrementalReconfig(nil, leaving, -1)
	if err != nil {
		t.Fatal(err)
	}
	data, stat, err = k.Get(config)
	if err != nil || bytes.Contains(data, []byte(excluded.ZK)) || stat.Mzxid != done.Mzxid ||
		!bytes.HasSuffix(data, fmt.Appendf(nil, "version=%x", done.Mzxid)) {
		t.Errorf("configuration = %q, %+v, %v; want the member removed at the zxid of %+v", data,
			stat, err, done)
	}
}

// authenticate authenticates with the digest scheme.
func authenticate(t *testing.T, c *client, credentials string) {
	t.Helper()
	if err := c.AddAuth("digest", []byte(credentials)); err != nil {
		t.Fatal(err)
	}
}

// incrementUntilStopped increments the version of path until stop is closed, and returns the number
// of writes. After a lost response, it reads the version to learn whether the write was applied.
func incrementUntilStopped(c *client, path string, stop <-chan struct{}) (int32, error) {
	var n int32
	for deadline := time.Now().Add(4 * waitTimeout); time.Now().Before(deadline); {
		select {
		case <-stop:
			return n, nil
		default:
		}
		stat, err := c.Set(path, nil, n)
		if err == nil {
			if n++; stat.Version != n {
				return n, fmt.Errorf("version = %d, want %d", stat.Version, n)
			}
			continue
		}
		for isConnectionLoss(err) && time.Now().Before(deadline) {
			if _, stat, err = c.Exists(path); err == nil &&
				(stat == nil || stat.Version != n && stat.Version != n+1) {
				return n, fmt.Errorf("stat = %+v after %d writes, want that version or the next",
					stat, n)
			}
		}
		if err != nil {
			return n, err
		}
		n = stat.Version
	}
	return n, errors.New("timed out waiting for the stop signal")
}
