package coord

import (
	"bytes"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// awaitUnfinished waits until the status of n reports unfinished work with the given text, or none
// if the text is empty.
func awaitUnfinished(t *testing.T, n *Node, text string) {
	t.Helper()
	until(t, n.Name()+" reports the unfinished work \""+text+"\"", func() bool {
		lines := n.Status().Unfinished
		return text == "" && len(lines) == 0 || text != "" &&
			slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(line, text) })
	})
}

func TestStatusOfEveryMemberReportsWaitingRestore(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		c, raw, _ := newRestoreCluster(t, w)
		var restore sync.WaitGroup
		defer restore.Wait()
		restore.Go(func() {
			if _, err := c.node(c.followers()[0]).Restore(t.Context(), bytes.NewReader(raw)); err != nil {
				t.Errorf("Restore = %v, want nil", err)
			}
		})
		for _, name := range c.Members() {
			awaitUnfinished(t, c.node(name), "blocks new locks")
			if err := c.node(name).ReadyErr(); err != nil {
				t.Errorf("ReadyErr of %s during the restore = %v, want nil", name, err)
			}
		}
		restore.Wait()
		for _, name := range c.Members() {
			awaitUnfinished(t, c.node(name), "")
		}
	})
}

func TestStatusReportsMoveThatWaitsForMember(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		w.net.SetDelay(time.Millisecond, 3*time.Millisecond)
		leader, followers := leaderOf(t, w.startVoters(3))
		awaitSettings(t, leader)
		do(t, leader.Tier(), 0, create("/x", tiers.Persistent))
		var move sync.WaitGroup
		defer move.Wait()
		move.Go(func() { _, _ = leader.ChangeRoutes(t.Context(), moveX) }) // the crash aborts it
		polltest.Until(t, "the move has begun", 500*time.Microsecond, 5*time.Second,
			func() bool { return leader.member().agreement.Current().Move != nil })
		failOnError(t, followers[1].Abort())

		awaitUnfinished(t, followers[0], "the move of /x to another tier is in progress")
		move.Wait()
		awaitUnfinished(t, followers[0], "the move of /x was abandoned")
		openNode(t, followers[1].member().cfg)
		awaitUnfinished(t, followers[0], "")
	})
}
