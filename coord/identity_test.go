package coord

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/internal/datadir"
	"github.com/strata-coord/strata/tiers"
)

// openOnce runs a member until it is ready, and f with it.
func openOnce(t *testing.T, cfg Config, f func(n *Node)) {
	t.Helper()
	n := openNode(t, cfg)
	ready(t, n)
	until(t, "it has noted its cluster", func() bool {
		_, numbered := n.member().affiliation.Number()
		_, err := os.Stat(filepath.Join(cfg.Dir, datadir.ClusterFile))
		return numbered && err == nil
	})
	if f != nil {
		f(n)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// write makes text the content of a file.
func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A member knows its cluster, and its number in it, before the others are there; also from a
// directory that had no such file.
func TestIdentityIsKnownAtTheStart(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, datadir.ClusterFile)
	cfg := Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"}
	var cluster string
	openOnce(t, cfg, func(n *Node) {
		cluster = n.member().affiliation.ClusterID()
		do(t, n.Tier(), 0, create("/kept", tiers.Persistent))
	})
	if info, err := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v: it has the cluster's secret", info, err)
	}
	damaged := "{"
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, damaged)
	_, err = Open(t.Context(), cfg)
	if !errors.Is(err, ErrCorruptDir) || !strings.Contains(err.Error(), "remove it") {
		t.Errorf("with a damaged file: %v", err)
	}
	if now, err := os.ReadFile(path); err != nil || string(now) != damaged {
		t.Errorf("the damaged file was changed: %q, %v", now, err)
	}
	write(t, path, string(whole))
	for what, change := range map[string]func() error{
		"nothing changed": func() error { return nil },
		"no file":         func() error { return os.Remove(path) },
	} {
		if err := change(); err != nil {
			t.Fatal(err)
		}
		n := openNode(t, cfg)
		if now := n.member().affiliation.ClusterID(); cluster == "" || now != cluster {
			t.Errorf(
				"%s: at its start the member says that it belongs to %q, not %q",
				what,
				now,
				cluster,
			)
		}
		until(t, "the file is whole", func() bool {
			b, err := os.ReadFile(path)
			if err != nil {
				return false
			}
			c, err := datadir.DecodeIdentity(b, n.member().dir.Meta().Identity)
			return err == nil && c.Cluster == cluster && c.Number == 1
		})
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// A member that has lost its log does not begin anew.
func TestLostLogIsRefused(t *testing.T) {
	for what, lose := range map[string]func(strong string) error{
		"all of it": os.RemoveAll,
		"the log":   func(s string) error { return os.RemoveAll(filepath.Join(s, "log")) },
		"the votes": func(s string) error { return os.Remove(filepath.Join(s, "stable.db")) },
		"what it held": func(s string) error {
			return errors.Join(os.RemoveAll(s), emptyStores(t, s))
		},
	} {
		for _, damaged := range []bool{false, true} {
			dir := t.TempDir()
			cfg := Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"}
			openOnce(t, cfg, nil)
			if err := lose(filepath.Join(dir, datadir.StrongDir)); err != nil {
				t.Fatal(err)
			}
			if damaged && what != "what it held" {
				write(t, filepath.Join(dir, datadir.ClusterFile), "")
			}
			n, err := Open(t.Context(), cfg)
			if !errors.Is(err, ErrLostState) || !strings.Contains(err.Error(), "--join") {
				t.Errorf("%s is lost, damaged %v: %v", what, damaged, err)
			}
			if err == nil {
				n.Close()
			}
		}
	}
}

// emptyStores makes the strong tier's files as a member has them that never belonged to a cluster.
func emptyStores(t *testing.T, strongPath string) error {
	dir := t.TempDir()
	n, err := Open(
		t.Context(),
		Config{Name: "waits", Dir: dir, Bind: "127.0.0.1:0", BootstrapExpect: 3},
	)
	if err != nil {
		return err
	}
	return errors.Join(n.Close(), os.Rename(filepath.Join(dir, datadir.StrongDir), strongPath))
}

// A recovered member's cluster is a new one, and its settings stay.
func TestIdentityAfterRecovery(t *testing.T) {
	dir := t.TempDir()
	cfg := Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"}
	var before string
	openOnce(t, cfg, func(n *Node) { before = n.member().affiliation.ClusterID() })
	if _, _, err := Recover(dir, false, slog.New(slog.DiscardHandler)); err != nil {
		t.Fatal(err)
	}
	openOnce(t, cfg, func(n *Node) {
		if now := n.member().affiliation.ClusterID(); now == before || now == "" ||
			now != datadir.ClusterID(n.member().strong.Key()) {
			t.Errorf("it was of cluster %q and is of %q", before, now)
		}
	})
}
