package coord

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

func backup(t *testing.T, n *Node) []byte {
	t.Helper()
	var b bytes.Buffer
	if _, err := n.Backup(t.Context(), &b, false); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// grant is what a lock takes: a child by number, whose czxid is its token.
func grant(t *testing.T, n *Node, s tiers.SessionID) tiers.Result {
	t.Helper()
	return do(t, n.Tier(), s, create("/locks/l/n-", tiers.EphemeralSequential)).Results[0]
}

func newSession(t *testing.T, n *Node) *Session {
	t.Helper()
	s, err := n.NewSession(t.Context(), 20*time.Second)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestRestoreEndsLocksAndTokensGrow(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testRestoreEndsLocksAndTokensGrow)
}

func testRestoreEndsLocksAndTokensGrow(t *testing.T, w *world) {
	n := w.node(Config{Name: "one", Dir: t.TempDir()})
	ready(t, n)
	s := newSession(t, n)
	do(t, n.Tier(), s.ID(), create("/locks", tiers.Persistent))
	do(t, n.Tier(), s.ID(), create("/locks/l", tiers.Persistent))
	grant(t, n, s.ID())
	raw := backup(t, n)
	last := grant(t, n, s.ID())
	damaged := bytes.Clone(raw)
	damaged[len(raw)/3] ^= 4
	before := n.Zxid()
	if _, err := n.Restore(t.Context(), bytes.NewReader(damaged)); !errors.Is(err, ErrBackup) ||
		s.Context().Err() != nil || n.Zxid() != before {
		t.Errorf("a damaged backup: %v, the session: %v", err, s.Context().Err())
	}
	done, err := n.Restore(t.Context(), bytes.NewReader(raw))
	if err != nil || done.Ended != 1 {
		t.Fatalf("%+v, %v", done, err)
	}
	select {
	case <-s.Context().Done():
		if why := context.Cause(s.Context()); !errors.Is(why, tiers.ErrSessionExpired) {
			t.Errorf("the session ended because of %v", why)
		}
	case <-time.After(10 * time.Second):
		t.Fatal("a holder does not learn that its locks are gone")
	}
	v, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/locks/l", Want: tiers.WantChildren})
	if err != nil || len(v.Children) != 0 {
		t.Errorf("locks live on: %v, %v", v.Children, err)
	}
	next := newSession(t, n)
	if next.ID() <= s.ID() {
		t.Errorf("session %v after %v", next.ID(), s.ID())
	}
	if got := grant(t, n, next.ID()); got.Path <= last.Path || got.Stat.Czxid <= last.Stat.Czxid {
		t.Errorf("%s with token %v, after %s with %v", got.Path, got.Stat.Czxid, last.Path,
			last.Stat.Czxid)
	}
	spools := filepath.Join(n.member().cfg.Dir, datadir.SpoolPattern)
	if left, err := filepath.Glob(spools); err != nil ||
		len(left) != 0 {
		t.Errorf("files were left behind: %v, %v", left, err)
	}
}

func TestRestoreDir(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testRestoreDir)
}

func testRestoreDir(t *testing.T, w *world) {
	dir := filepath.Join(t.TempDir(), "old")
	old := w.node(Config{Name: "one", Dir: dir})
	ready(t, old)
	s := newSession(t, old)
	do(t, old.Tier(), 0, create("/locks", tiers.Persistent))
	do(t, old.Tier(), 0, create("/locks/l", tiers.Persistent))
	do(t, old.Tier(), 0, create("/kept", tiers.Persistent))
	grant(t, old, s.ID())
	raw := backup(t, old)
	var last tiers.Result
	for range 20 { // given away after the backup
		last = grant(t, old, s.ID())
	}
	cfg := Config{Name: "fresh", Dir: filepath.Join(t.TempDir(), "new"), Bind: "10.0.0.1:7400",
		Network: w.network.Host("10.0.0.1")}
	if _, err := RestoreDir(t.Context(), bytes.NewReader(raw[:len(raw)-7]), cfg); !errors.Is(err,
		ErrBackup) {
		t.Errorf("a cut backup: %v", err)
	}
	if _, err := os.Stat(cfg.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a refused backup has left something: %v", err)
	}
	for _, used := range []string{dir, filepath.Dir(dir)} {
		if _, err := RestoreDir(t.Context(), bytes.NewReader(raw), Config{Name: "fresh", Dir: used,
			Bind: cfg.Bind}); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("into %s, which is in use: %v", used, err)
		}
	}
	done, err := RestoreDir(t.Context(), bytes.NewReader(raw), cfg)
	if err != nil || done.Zxid <= old.Zxid() {
		t.Fatalf("%+v, %v", done, err)
	}
	n := openNode(t, cfg)
	ready(t, n)
	if n.member().affiliation.ClusterID() == old.member().affiliation.ClusterID() {
		t.Error("the new cluster takes members of the old one for its own")
	}
	if number, _ := n.member().number(); number < 10 {
		t.Errorf("member number %d may have been another's", number)
	}
	next := newSession(t, n)
	if got := grant(t, n, next.ID()); got.Path <= last.Path || got.Stat.Czxid <= last.Stat.Czxid ||
		next.ID() <= s.ID() {
		t.Errorf("session %v, %s with token %v, after %v, %s with %v", next.ID(), got.Path,
			got.Stat.Czxid, s.ID(), last.Path, last.Stat.Czxid)
	}
	v, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/locks/l", Want: tiers.WantChildren})
	if err != nil || len(v.Children) != 1 {
		t.Errorf("locks of before live on: %v, %v", v.Children, err)
	}
	second := w.node(Config{Name: "second", Dir: t.TempDir(),
		Join: []string{n.Addr().String()}})
	ready(t, second)
	if _, err := second.Tier().Read(t.Context(), tiers.Query{Path: "/kept",
		Want: tiers.WantData}); err != nil {
		t.Errorf("at a member that has joined: %v", err)
	}
}

// TestRecover: two of three members are lost with their disks; the third goes on alone, and others
// join it.
func TestRecover(t *testing.T) {
	t.Parallel()
	inWorld(t, 1, testRecover)
}

func testRecover(t *testing.T, w *world) {
	ns := w.nodesAt(3)
	ready(t, ns...)
	survivor := ns[1]
	s := newSession(t, survivor)
	do(t, survivor.Tier(), 0, create("/locks", tiers.Persistent))
	do(t, survivor.Tier(), 0, create("/locks/l", tiers.Persistent))
	do(t, survivor.Tier(), 0, create("/kept", tiers.Persistent))
	last := grant(t, survivor, s.ID())
	if _, _, err := Recover(survivor.member().cfg.Dir, true, nil); !errors.Is(err, ErrDirInUse) {
		t.Errorf("while it runs: %v", err)
	}
	was := survivor.member().affiliation.ClusterID()
	for _, n := range ns {
		if err := n.Abort(); err != nil {
			t.Fatal(err)
		}
	}
	r, _, err := Recover(survivor.member().cfg.Dir, true, nil)
	if err != nil || r.Member != survivor.Name() || len(r.Members) != 3 ||
		r.Zxid < last.Stat.Czxid || r.Tree.Ephemerals != 1 || r.Changed.IsZero() || r.Index == 0 {
		t.Fatalf("%+v, %v", r, err)
	}
	again, zxid, err := Recover(survivor.member().cfg.Dir, false, nil)
	if err != nil || again.Index != r.Index || again.Zxid != r.Zxid || zxid <= r.Zxid {
		t.Fatalf("%+v, %v, %v", again, zxid, err)
	}
	cfg := survivor.member().cfg
	cfg.Advertise, cfg.BootstrapExpect = "", 0
	n := w.node(cfg)
	ready(t, n)
	if n.member().affiliation.ClusterID() == was {
		t.Error("members of the lost cluster are taken for its own")
	}
	if _, err := tiers.Do(t.Context(), n.Tier(), tiers.Txn{Session: s.ID(),
		Ops: []tiers.Op{create("/x", tiers.Ephemeral)}}); !errors.Is(err, tiers.ErrSessionExpired) {
		t.Errorf("a session of before: %v", err)
	}
	next := newSession(t, n)
	if got := grant(t, n, next.ID()); got.Path <= last.Path || got.Stat.Czxid <= zxid {
		t.Errorf("%s with token %v, after %s with %v", got.Path, got.Stat.Czxid, last.Path,
			last.Stat.Czxid)
	}
	if v, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/kept",
		Want: tiers.WantData}); err != nil || string(v.Data) != "/kept" {
		t.Errorf("%q, %v", v.Data, err)
	}
	// A new one, and one under the name of a lost one.
	for _, name := range []string{"new", ns[0].Name()} {
		m := w.node(Config{Name: name, Dir: t.TempDir(),
			Join: []string{n.Addr().String()}})
		ready(t, m)
		until(t, name+" has a vote", func() bool {
			for _, v := range votersOf(n) {
				if v == name {
					return true
				}
			}
			return false
		})
	}
}

func TestRecoverDamaged(t *testing.T) {
	if _, _, err := Recover(t.TempDir(), false, nil); !errors.Is(err, ErrNoState) {
		t.Errorf("an empty directory: %v", err)
	}
	foreign := t.TempDir()
	if err := os.WriteFile(filepath.Join(foreign, "letter"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Recover(foreign, false, nil); !errors.Is(err, ErrForeignDir) {
		t.Errorf("a foreign directory: %v", err)
	}
	dir := t.TempDir()
	n := openNode(t, Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
	ready(t, n)
	for range 50 {
		do(t, n.Tier(), 0, tiers.Op{Kind: tiers.OpSetData, Path: "/",
			Data: bytes.Repeat([]byte("x"), 1000), Version: -1})
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	segments, err := filepath.Glob(filepath.Join(dir, datadir.StrongDir, "log", "*.wal"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("%v, %v", segments, err)
	}
	whole, err := os.ReadFile(segments[0])
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(whole, bytes.Repeat([]byte("x"), 1000))
	whole[at+500] ^= 1
	if err := os.WriteFile(segments[0], whole, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(t.Context(), Config{Name: "one", Dir: dir,
		Bind: "127.0.0.1:0"}); !errors.Is(err, strong.ErrCorrupt) || !strings.Contains(err.Error(),
		"strata recover") {
		t.Errorf("a start with a damaged log: %v", err)
	}
	r, _, err := Recover(dir, true, nil)
	if err != nil || len(r.Damage) == 0 || r.Kept != "" {
		t.Errorf("%+v, %v", r, err)
	}
	after, err := os.ReadFile(segments[0])
	if err != nil || !bytes.Equal(after, whole) {
		t.Errorf("a look at it has changed the log: %v", err)
	}
	if r, _, err = Recover(dir, false, nil); err != nil || r.Kept == "" {
		t.Errorf("%+v, %v", r, err)
	}
	ready(t, openNode(t, Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"}))
}
