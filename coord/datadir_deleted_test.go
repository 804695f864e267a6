package coord

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// removeAll deletes a directory in one step, so that its member cannot write to it meanwhile.
func removeAll(dir string) error {
	return errors.Join(os.Rename(dir, dir+".old"), os.RemoveAll(dir+".old"))
}

// removeMatches returns a function that deletes the entries of a directory that match pattern.
func removeMatches(pattern string) func(dir string) error {
	return func(dir string) error {
		names, err := filepath.Glob(filepath.Join(dir, pattern))
		for _, name := range names {
			err = errors.Join(err, os.RemoveAll(name))
		}
		return err
	}
}

// listTree returns the paths of dir and of everything below it.
func listTree(dir string) (paths []string) {
	filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil {
			paths = append(paths, path)
		}
		return nil
	})
	return paths
}

func putWithin(t *testing.T, n *Node, path string) error {
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	_, err := n.Put(ctx, path, []byte("yes"))
	return err
}

func TestSingleMemberRejectsWritesAfterDeletion(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	for name, damage := range map[string]func(dir string) error{
		"directory": removeAll,
		"contents":  removeMatches("*"),
		"replaced by a copy": func(dir string) error {
			return errors.Join(os.Rename(dir, dir+".old"), os.CopyFS(dir, os.DirFS(dir+".old")))
		},
		"log segments": removeMatches("strong/log/*.wal"),
		"stable store": removeMatches("strong/stable.db"),
		"journal":      removeMatches("eventual/records.journal"),
		"identity":     removeMatches("strata.json"),
	} {
		t.Run(name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				w.net.KeepFsyncs()
				dir := filepath.Join(t.TempDir(), "data")
				n := w.start("m", "10.0.0.1", dir, 1)
				ready(t, n)
				failOnError(t, errors.Join(putWithin(t, n, "/a"), putWithin(t, n, "/services/a")))
				<-time.After(2 * time.Second)
				synctest.Wait()
				failOnError(t, damage(dir))
				left := listTree(dir)
				<-time.After(time.Second)

				for _, path := range []string{"/b", "/services/b"} {
					if err := putWithin(t, n, path); !errors.Is(err, tiers.ErrUnavailable) {
						t.Errorf("Put(%s) = %v, want ErrUnavailable", path, err)
					}
				}
				if err := n.ReadyErr(); !errors.Is(err, deletion.ErrDeleted) {
					t.Errorf("ReadyErr() = %v, want ErrDeleted", err)
				}
				if err := n.DiscoveryErr(); !errors.Is(err, deletion.ErrDeleted) {
					t.Errorf("DiscoveryErr() = %v, want ErrDeleted", err)
				}
				if disk := n.Status().Disk; !strings.Contains(disk, "deleted") {
					t.Errorf("Status().Disk = %q, want the deletion", disk)
				}
				if _, err := n.Backup(t.Context(), io.Discard, true); err != nil {
					t.Errorf("stale backup: %v", err)
				}
				if err := n.Close(); err != nil {
					t.Errorf("Close: %v", err)
				}
				if now := listTree(dir); !slices.Equal(now, left) {
					t.Errorf("files after the shutdown = %v, want %v", now, left)
				}
			})
		})
	}
}

func TestMemberWithDeletedDirectoryDoesNotCountTowardQuorum(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	withNetwork(t, 2, func(t *testing.T, w *testNetwork) {
		w.net.KeepFsyncs()
		ns := w.startVoters(3)
		leader := slices.IndexFunc(ns, func(n *Node) bool { return n.member().strong.Leads() })
		a, b := ns[(leader+1)%3], ns[(leader+2)%3]
		failOnError(t, removeAll(ns[leader].Disk().Dir))
		until(t, "the other members accept a write", func() bool { return putWithin(t, a, "/a") == nil })
		failOnError(t, b.Close())
		if err := putWithin(t, a, "/b"); err == nil {
			t.Error("Put succeeded with one intact directory of three")
		}
	})
}

func TestFleetReplacesVoterWithDeletedDirectory(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	longtest.Slow(t)
	t.Parallel()
	withFleet(t, 3, 3, func(t *testing.T, s *testFleet) {
		order := s.boot(4)
		leader, follower := order[0], order[1]
		failOnError(t, removeAll(s.dir(leader)))
		until(t, "the voter is replaced", func() bool { return s.node(leader).member() == nil })
		s.awaitVoters(3)
		s.requireValue(t, "yes")
		until(t, "the instance writes", func() bool { return putWithin(t, s.node(leader), "/a") == nil })

		s.kill(follower) // the instance is now the only one that could take this vote
		<-time.After(90 * time.Second)
		if s.node(leader).member() != nil {
			t.Error("the instance votes again")
		}
		if files := listTree(s.dir(leader)); len(files) > 0 {
			t.Errorf("the instance has recreated %v", files)
		}
	})
}

func TestFleetVoterWaitsForSpaceToStartItsMember(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	withFleet(t, 4, 3, func(t *testing.T, s *testFleet) {
		voter := s.boot(3)[1]
		s.kill(voter)
		var freed atomic.Bool
		s.tune = func(_ int, c *Config) {
			c.strongParts = func(c *strong.Config) {
				if !freed.Load() {
					c.Stores = func() (*strong.Stores, error) { return nil, syscall.ENOSPC }
				}
			}
		}
		s.start(voter)
		s.requireValue(t, "yes")
		<-time.After(12 * time.Second)
		if s.node(voter).member() != nil {
			t.Fatal("the member runs without its stores")
		}
		freed.Store(true)
		s.awaitVoters(3)
	})
}
