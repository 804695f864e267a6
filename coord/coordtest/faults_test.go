package coordtest_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

func wantValue(t *testing.T, tree data.Tree, path, want string) {
	t.Helper()
	if got, _, err := data.Get(t.Context(), tree, path); err != nil || string(got) != want {
		t.Errorf("Get(%s) = %q, %v, want %q", path, got, err, want)
	}
}

func TestPausedLeaderIsReplacedAndCatchesUp(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3)
		a := c.Agent(c.AddAgent())
		old := c.Leader()
		held := must(lock.New(c.Node(old), "/locks/job").Acquire(t.Context()))
		c.Pause(old)
		c.Heal() // does not end the pause
		if leader := c.Leader(); leader == old {
			t.Errorf("Leader() = %d, want a member that is not paused", leader)
		}
		c.WaitReady()
		must(lock.New(a, "/locks/job").Acquire(t.Context()))
		if held.Context().Err() == nil {
			t.Error("the paused member still holds the lock")
		}
		must(data.Put(t.Context(), a, "/value", []byte("new")))
		c.Resume(old)
		c.WaitReady()
		wantValue(t, c.Node(old), "/value", "new")

		c.Pause(old)
		c.Crash(old)
		c.Restart(old)
		c.WaitReady()
		wantValue(t, c.Node(old), "/value", "new")
		c.Pause(old) // the cluster must also stop with a paused node
	})
}

func TestCutBlocksOneDirection(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 1)
		a := c.AddAgent()
		listener := must(c.Network(0).Listen(c.Host(0) + ":80"))
		defer listener.Close()
		client := must(c.Network(a).Dial(t.Context(), c.Host(0)+":80"))
		defer client.Close()
		server := must(listener.Accept())
		defer server.Close()

		c.Cut(0, a)
		must(client.Write([]byte("?")))
		must(server.Read(make([]byte, 1)))
		must(server.Write([]byte("!")))
		client.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := client.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read across the cut: %v, want a timeout", err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := data.Stat(ctx, c.Agent(a), "/"); err == nil {
			t.Error("the agent received a response across the cut")
		}
		c.Heal()
		client.SetReadDeadline(time.Time{})
		must(client.Read(make([]byte, 1)))
		c.WaitReady()
	})
}

func TestAddedMembersKeepQuorumAndWipedMemberRejoins(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		dirs := make(map[int]string)
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(i int, cfg *coord.Config) {
			dirs[i] = cfg.Dir
		}))
		a := c.AddAgent()
		must(data.Put(t.Context(), c.Agent(a), "/value", []byte("kept")))
		added := []int{c.AddMember(), c.AddMember()}
		replica := c.AddMember(func(cfg *coord.Config) { cfg.Role = coord.Replica })
		wantValue(t, c.Node(replica), "/value", "kept")

		for _, i := range []int{0, added[0], added[1], replica} {
			c.Wipe(i)
			if _, err := os.Stat(dirs[i]); dirs[i] == "" || !errors.Is(err, os.ErrNotExist) {
				t.Errorf("directory %q of wiped node %d: %v, want none", dirs[i], i, err)
			}
			c.WaitReady() // the remaining voters have a quorum
			wantValue(t, c.Agent(a), "/value", "kept")
			c.Restart(i)
			c.WaitReady()
			wantValue(t, c.Node(i), "/value", "kept")
		}
		if voters := c.Node(0).Voters(t.Context()); len(voters) != 3 {
			t.Errorf("Voters() = %+v, want 3", voters)
		}
	})
}

func TestCrashDoesNotRepeatFailedHandoverOfEarlierClose(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		c := seeded.NewCluster(t, 3,
			coordtest.Configure(func(_ int, cfg *coord.Config) { cfg.Role = coord.Auto }))
		c.Isolate(0)
		if err := c.Node(0).Close(); !errors.Is(err, coord.ErrHandoverFailed) {
			t.Fatalf("Close of an isolated voter = %v, want ErrHandoverFailed", err)
		}

		c.Crash(0)
		c.Heal()
		c.Restart(0)
		c.WaitReady()
	})
}
