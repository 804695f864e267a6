package coord

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// keyFile writes the keys to a new file and returns its path.
func keyFile(t *testing.T, keys ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	var text []byte
	for _, k := range keys {
		text = append(append(text, k...), '\n')
	}
	if err := os.WriteFile(path, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A member that other machines can reach needs a cluster key, unless InsecureMembers is set.
func TestNonLoopbackBindRequiresKey(t *testing.T) {
	for _, bind := range []string{"0.0.0.0:0", ":0", "[::]:0", "192.0.2.1:7400"} {
		dir := filepath.Join(t.TempDir(), "data")
		if _, err := Open(t.Context(), Config{Name: "one", Dir: dir, Bind: bind}); !errors.Is(err,
			ErrNoKey) {
			t.Errorf("Open with Bind %s = %v, want ErrNoKey", bind, err)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("Bind %s: Stat of the data directory = %v, want ErrNotExist", bind, err)
		}
	}
	openNode(t, Config{Name: "allowed", Dir: t.TempDir(), Bind: "0.0.0.0:0",
		Advertise: "127.0.0.1:7400", InsecureMembers: true})
	openNode(t, Config{Name: "keyed", Dir: t.TempDir(), Bind: "0.0.0.0:0",
		Advertise: "127.0.0.1:7401", KeyFile: keyFile(t, NewKey())})
	openNode(t, Config{Name: "simulated", Dir: t.TempDir(), Bind: "10.0.0.1:7400",
		Network: simnet.New(1).Host("10.0.0.1")})
	if _, err := Open(t.Context(), Config{Name: "bad", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		KeyFile: keyFile(t, "secret")}); !errors.Is(err, ErrKeyFile) {
		t.Errorf("Open with an invalid key file = %v, want ErrKeyFile", err)
	}
}

// Members that share at least one key form a cluster. A member without a common key can neither
// join nor gossip.
func TestOnlyMembersWithCommonKeyCanJoin(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testOnlyMembersWithCommonKeyCanJoin)
}

func testOnlyMembersWithCommonKeyCanJoin(t *testing.T, w *testNetwork) {
	old, next := NewKey(), NewKey()
	one := w.addNode(Config{Name: "one", Dir: t.TempDir(),
		KeyFile: keyFile(t, old, next)})
	ready(t, one)
	join := []string{one.Addr().String()}
	two := w.addNode(Config{Name: "two", Dir: t.TempDir(), Join: join,
		KeyFile: keyFile(t, next, old)})
	ready(t, two)
	until(t, "both members are in each other's roster", func() bool {
		return len(one.member().roster.Members()) == 2 &&
			len(two.member().roster.Members()) == 2
	})

	other := w.addNode(Config{Name: "other", Dir: t.TempDir(), Join: join,
		KeyFile: keyFile(t, NewKey())})
	plain := w.addNode(Config{Name: "plain", Dir: t.TempDir(), Join: join})
	three := w.addNode(Config{Name: "three", Dir: t.TempDir(), Join: join,
		KeyFile: keyFile(t, old)})
	ready(t, three)
	until(t, "the third member is a voter", func() bool { return len(votersOf(one)) == 3 })
	for _, n := range []*Node{other, plain} {
		if err := n.ReadyErr(); err == nil {
			t.Errorf("ReadyErr() of %s = nil, want an error", n.Name())
		}
		g := n.member().greeter
		if x, err := g.Greet(t.Context(), join[0], g.Greeting()); err == nil {
			t.Errorf("Greet from %s = %+v, want an error", n.Name(), x)
		}
		if slices.ContainsFunc(one.member().roster.Members(),
			func(m membership.Peer) bool { return m.Name == n.Name() }) ||
			len(n.member().roster.Members()) != 1 {
			t.Errorf("%s exchanged gossip with the cluster: rosters are %+v and %+v, want them disjoint",
				n.Name(),
				one.member().roster.Members(), n.member().roster.Members())
		}
	}
}

func TestCustomNetworkWithoutKeyWarns(t *testing.T) {
	for _, c := range []struct {
		name string
		cfg  Config
		want int
	}{
		{"routable", Config{Bind: "10.0.0.1:7400"}, 1},
		{"wildcard", Config{Bind: ":7400"}, 1},
		{"host name", Config{Bind: "api-0:7400"}, 1},
		{"insecure", Config{Bind: "10.0.0.1:7400", InsecureMembers: true}, 1},
		{"loopback", Config{Bind: "127.0.0.1:7400"}, 0},
		{"localhost", Config{Bind: "localhost:7400"}, 0},
		{"key", Config{Bind: "10.0.0.1:7400", KeyFile: keyFile(t, NewKey())}, 0},
		{"standalone", Config{Bind: "10.0.0.1:7400", Standalone: true}, 0},
	} {
		log := new(logBuffer)
		c.cfg.Network, c.cfg.Logger = simnet.New(1).Host("10.0.0.1"), log.logger()
		if _, err := c.cfg.keys(); err != nil {
			t.Errorf("%s: keys() = %v, want nil", c.name, err)
		}
		if got := log.lines("WARN", "cluster key"); got != c.want {
			t.Errorf("%s: %d warnings about the cluster key, want %d", c.name, got, c.want)
		}
	}
}

// A restarting member refuses calls while it waits for a Join address that does not respond.
func TestStartingMemberDoesNotSuggestMissingKey(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		cfg := Config{Name: "slow", Dir: t.TempDir()}
		slow := w.open(cfg, "10.0.0.1")
		peer := w.start("peer", "10.0.0.2", t.TempDir(), 0, "10.0.0.1")
		ready(t, slow, peer)
		failOnError(t, slow.Close())
		w.net.Down("10.0.0.9")
		cfg.Join = []string{"10.0.0.9:7400"}
		opened := make(chan error)
		go func() { opened <- second(w.tryOpen(cfg, "10.0.0.1")) }()
		<-time.After(time.Second)
		err := peer.member().greeter.VetAddress(t.Context(), "10.0.0.1:7400")
		if err == nil || !strings.Contains(err.Error(), "still starting") {
			t.Errorf("join of a starting member = %v, want an error that reports the start", err)
		}
		if notices := peer.member().greeter.Notices.List(true); len(notices) > 0 {
			t.Errorf("notices for the operator = %q, want none", notices)
		}
		failOnError(t, <-opened)
	})
}
