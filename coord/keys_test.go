package coord

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// keyFile writes keys into a file of its own.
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

// TestNoKeyNoForeignAddress: a member whose port other machines can reach does not start without a
// key, unless it is told to.
func TestNoKeyNoForeignAddress(t *testing.T) {
	for _, bind := range []string{"0.0.0.0:0", ":0", "[::]:0", "192.0.2.1:7400"} {
		dir := filepath.Join(t.TempDir(), "data")
		if _, err := Open(t.Context(), Config{Name: "one", Dir: dir, Bind: bind}); !errors.Is(err,
			ErrNoKey) {
			t.Errorf("%s: %v", bind, err)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the directory was written: %v", bind, err)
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
		t.Errorf("a bad key file: %v", err)
	}
}

// TestMembersOfOneKey: members with one key form a cluster; who has none of its keys hears and is
// heard by nobody.
func TestMembersOfOneKey(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testMembersOfOneKey)
}

func testMembersOfOneKey(t *testing.T, w *world) {
	old, next := NewKey(), NewKey()
	one := w.node(Config{Name: "one", Dir: t.TempDir(),
		KeyFile: keyFile(t, old, next)})
	ready(t, one)
	join := []string{one.Addr().String()}
	two := w.node(Config{Name: "two", Dir: t.TempDir(), Join: join,
		KeyFile: keyFile(t, next, old)})
	ready(t, two)
	until(t, "they see each other", func() bool {
		return len(one.member().roster.Members()) == 2 &&
			len(two.member().roster.Members()) == 2
	})

	other := w.node(Config{Name: "other", Dir: t.TempDir(), Join: join,
		KeyFile: keyFile(t, NewKey())})
	plain := w.node(Config{Name: "plain", Dir: t.TempDir(), Join: join})
	three := w.node(Config{Name: "three", Dir: t.TempDir(), Join: join,
		KeyFile: keyFile(t, old)})
	ready(t, three)
	until(t, "the third is a member", func() bool { return len(votersOf(one)) == 3 })
	for _, n := range []*Node{other, plain} {
		if err := n.ReadyErr(); err == nil {
			t.Errorf("%s was taken in", n.Name())
		}
		g := n.member().greeter
		if x, err := g.Greet(t.Context(), join[0], g.Greeting()); err == nil {
			t.Errorf("%s was answered: %+v", n.Name(), x)
		}
		if slices.ContainsFunc(one.member().roster.Members(),
			func(m membership.Peer) bool { return m.Name == n.Name() }) ||
			len(n.member().roster.Members()) != 1 {
			t.Errorf("%s is known to the cluster, or knows it: %+v, %+v", n.Name(),
				one.member().roster.Members(), n.member().roster.Members())
		}
	}
}
