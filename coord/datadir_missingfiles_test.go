package coord

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
)

// moveAway moves a file or directory elsewhere. The result puts it back, in the place of any copy.
func moveAway(t *testing.T, path string) (putBack func()) {
	t.Helper()
	aside := filepath.Join(t.TempDir(), "aside")
	synctest.Wait()
	failOnError(t, os.Rename(path, aside))
	return func() {
		t.Helper()
		synctest.Wait()
		failOnError(t, errors.Join(os.RemoveAll(path), os.Rename(aside, path)))
	}
}

func awaitMissing(t *testing.T, n *Node) {
	t.Helper()
	until(t, n.name+" notices the missing file", func() bool {
		return errors.Is(n.member().readyErr(), deletion.ErrDeleted)
	})
}

func awaitHealthy(t *testing.T, ns ...*Node) {
	t.Helper()
	for _, n := range ns {
		until(t, n.name+" is healthy", func() bool { return n.QuorumErr() == nil })
	}
}

func TestIdleMemberIsUnreadyUntilOriginalFileIsBack(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		w.net.KeepFsyncs()
		dir := filepath.Join(t.TempDir(), "data")
		n := w.start("m", "10.0.0.1", dir, 1)
		ready(t, n)
		for _, name := range []string{
			"strata.json", "strong/stable.db", "strong/log/wal-meta.db", "strong/log/*.wal",
			"eventual/records.journal",
		} {
			paths, _ := filepath.Glob(filepath.Join(dir, name))
			content, err := os.ReadFile(paths[0])
			failOnError(t, err)
			if name == "strata.json" {
				content[0]++ // an equal copy would be accepted
			}
			putBack := moveAway(t, paths[0])
			for _, state := range []string{"without", "with a copy of"} {
				<-time.After(time.Second)
				err := n.ReadyErr()
				if !errors.Is(err, deletion.ErrDeleted) || !strings.Contains(err.Error(), paths[0]) {
					t.Errorf("ReadyErr() %s %s = %v, want ErrDeleted with its path", state, name, err)
				}
				if text := fmt.Sprint(err); strings.Contains(text, "empty") || !strings.Contains(text, "backup --stale") {
					t.Errorf("ReadyErr() = %v, want advice to take a backup, and none to start empty", err)
				}
				failOnError(t, os.WriteFile(paths[0], content, 0o600))
			}
			putBack()
			awaitHealthy(t, n)
		}

		// Everything that the member saves periodically must be saved again.
		failOnError(t, errors.Join(putWithin(t, n, "/a"), putWithin(t, n, "/services/a")))
		alive := filepath.Join(dir, "alive")
		failOnError(t, os.Remove(alive))
		until(t, "the liveness record is saved", func() bool { return second(os.Stat(alive)) == nil })
		failOnError(t, n.Close())
		n = w.start("m", "10.0.0.1", dir, 1)
		ready(t, n)
		for _, path := range []string{"/a", "/services/a"} {
			if _, err := n.Tier().Read(t.Context(), tiers.Query{Path: path}); err != nil {
				t.Errorf("Read(%s) after a restart = %v, want the znode", path, err)
			}
		}
	})
}

func TestMemberWithMissingFileNeitherVotesNorAcknowledges(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	for _, role := range []string{"leader", "follower"} {
		t.Run(role, func(t *testing.T) {
			withNetwork(t, 2, func(t *testing.T, w *testNetwork) {
				w.net.KeepFsyncs()
				affected, others := leaderOf(t, w.startVoters(3))
				if role == "follower" {
					affected, others[0] = others[0], affected
				}
				// The check after each append does not cover this file.
				putBack := moveAway(t, filepath.Join(affected.Disk().Dir, "strata.json"))
				awaitMissing(t, affected)
				until(t, "the idle member is read-only, so that its clients fail over", affected.ReadOnly)
				if leader, _ := affected.member().strong.Leader(); leader != "" {
					t.Errorf("the member's leader = %s, want none", leader)
				}
				if err := putWithin(t, affected, "/a"); !errors.Is(err, tiers.ErrUnavailable) {
					t.Errorf("Put through the member = %v, want ErrUnavailable", err)
				}
				before := affected.member().strong.Status()
				failOnError(t, putWithin(t, others[0], "/b"))

				// The remaining member needs its acknowledgement, and then its vote.
				leader, rest := leaderOf(t, others)
				failOnError(t, rest[0].Close())
				term := leader.member().strong.Status().Term
				if err := putWithin(t, leader, "/c"); err == nil {
					t.Error("Put succeeded with one intact directory of three")
				}
				<-time.After(5 * time.Second)
				if s := leader.member().strong.Status(); s.Leader != "" || s.Term != term {
					t.Errorf("leader = %q in term %d, want none in term %d", s.Leader, s.Term, term)
				}
				if s := affected.member().strong.Status(); s.Term != before.Term || s.LastIndex != before.LastIndex {
					t.Errorf("the member is at term %d and index %d, want %d and %d",
						s.Term, s.LastIndex, before.Term, before.LastIndex)
				}

				putBack()
				awaitHealthy(t, affected, leader)
				failOnError(t, putWithin(t, affected, "/d"))
			})
		})
	}
}

// The first write after the move fails only after it has reached the open log.
func TestClusterKeepsWritesWhileAllDirectoriesAreBrieflyAway(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	withNetwork(t, 3, func(t *testing.T, w *testNetwork) {
		w.net.KeepFsyncs()
		ns := w.startVoters(3)
		for i, n := range ns {
			var putBack []func()
			for _, n := range ns {
				putBack = append(putBack, moveAway(t, n.Disk().Dir))
			}
			path := fmt.Sprint("/", i)
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			done := make(chan error, 1)
			go func() { done <- second(n.Put(ctx, path, nil)) }()
			<-time.After(500 * time.Millisecond)
			if len(done) > 0 {
				t.Errorf("Put(%s) has returned without the directories, want it to wait", path)
			}
			for _, f := range putBack {
				f()
			}
			if err := <-done; err != nil {
				t.Errorf("Put(%s) = %v, want nil", path, err)
			}
			cancel()
			awaitHealthy(t, ns...)
		}
	})
}

func TestDeletionOfEmptyDirectoriesIsHarmless(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		w.net.KeepFsyncs()
		dir := filepath.Join(t.TempDir(), "data")
		n := w.start("m", "10.0.0.1", dir, 1)
		ready(t, n)
		for _, path := range slices.Backward(listTree(dir)) {
			if info, err := os.Stat(path); err == nil && info.IsDir() {
				os.Remove(path) // fails unless it is empty
			}
		}
		<-time.After(time.Second)
		failOnError(t, errors.Join(n.QuorumErr(), putWithin(t, n, "/a"), putWithin(t, n, "/services/a")))
	})
}

func TestFleetResumesWhenFilesAreBack(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	withFleet(t, 3, 3, func(t *testing.T, s *testFleet) {
		order := s.boot(3)
		for _, name := range []string{"", "instance.json"} {
			var putBack []func()
			for _, i := range order {
				path := filepath.Join(s.dir(i), name)
				content, readErr := os.ReadFile(path)
				putBack = append(putBack, moveAway(t, path))
				if readErr == nil {
					content[0]++ // an equal copy would be accepted
					failOnError(t, os.WriteFile(path, content, 0o600))
				}
			}
			for _, i := range order {
				awaitMissing(t, s.node(i))
			}
			<-time.After(3 * time.Second)
			for _, f := range putBack {
				f()
			}
			for _, i := range order {
				awaitHealthy(t, s.node(i))
			}
			s.awaitVoters(3)
			s.requireValue(t, "yes")
		}
	})
}

func TestVoterResumesWithEqualCopiesOfMetadataFiles(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	t.Parallel()
	withFleet(t, 3, 3, func(t *testing.T, s *testFleet) {
		i := s.boot(3)[0]
		for _, name := range []string{"instance.json", "member/strata.json"} {
			path := filepath.Join(s.dir(i), name)
			synctest.Wait()
			content, err := os.ReadFile(path)
			failOnError(t, errors.Join(err, os.Remove(path)))
			awaitMissing(t, s.node(i))
			failOnError(t, os.WriteFile(path, content, 0o600))
			awaitHealthy(t, s.node(i))
			failOnError(t, putWithin(t, s.node(i), "/a"))
		}
	})
}

func TestReplacedInstanceVotesAgainWhenFilesAreBack(t *testing.T) {
	platform.SkipOnWindows(t, platform.OpenFiles)
	longtest.Slow(t)
	t.Parallel()
	withFleet(t, 3, 3, func(t *testing.T, s *testFleet) {
		order := s.boot(4)
		n := s.node(order[0])
		putBack := moveAway(t, s.dir(order[0]))
		until(t, "the voter is replaced", func() bool { return n.member() == nil })
		s.awaitVoters(3)
		reportsDir := func() bool {
			return slices.ContainsFunc(n.Status().Notices,
				func(notice string) bool { return strings.Contains(notice, s.dir(order[0])) })
		}
		until(t, "the instance reports its missing directory", reportsDir)
		putBack()
		until(t, "the instance reports no problem", func() bool { return !reportsDir() })
		if problem := n.backend.(*autoNode).instance.Status().Problem; problem != "" {
			t.Errorf("the instance's problem = %q, want none", problem)
		}
		s.kill(order[1])
		until(t, "the instance votes again", func() bool { return n.member() != nil })
		s.awaitVoters(3)
		s.requireValue(t, "yes")
	})
}
