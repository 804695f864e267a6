package coordtest

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/tiers"
)

const (
	pollInterval = 20 * time.Millisecond
	// syncTimeout limits one check of whether a node reaches a quorum.
	syncTimeout = 5 * time.Second
)

// WaitReady waits until every running node reaches a quorum and has caught up with it. It skips
// paused nodes. It fails the test if that takes more than a minute, as it does during a partition.
func (c *Cluster) WaitReady() {
	c.t.Helper()
	c.await("WaitReady", func() error {
		for i, client := range c.runningClients() {
			if client == nil {
				continue
			}
			if err := checkQuorum(client); err != nil {
				return fmt.Errorf("node %d is not ready: %w", i, err)
			}
		}
		return nil
	})
}

// Leader waits until a member is the leader and reaches a quorum, and returns its index. It fails
// the test if that takes more than a minute.
func (c *Cluster) Leader() (index int) {
	c.t.Helper()
	c.await("Leader", func() error {
		for i, client := range c.runningClients() {
			n, ok := client.(*coord.Node)
			if ok && leads(n) && checkQuorum(n) == nil && leads(n) {
				index = i
				return nil
			}
		}
		return errors.New("no leader has a quorum: heal the network, or restart crashed members")
	})
	return index
}

func leads(n *coord.Node) bool { return n.Status().Leader == n.Name() }

// checkQuorum returns nil if the node is ready and completes a round trip to a quorum. Readiness
// alone would not do, because a node takes some time to notice a fault.
func checkQuorum(n client) error {
	err := n.ReadyErr()
	if member, ok := n.(*coord.Node); ok {
		err = member.QuorumErr()
	}
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), syncTimeout)
	defer cancel()
	return tiers.Sync(ctx, n.Tier(), tiers.OwnPath)
}

// await polls check until it succeeds, and fails the test on behalf of op after waitTimeout.
func (c *Cluster) await(op string, check func() error) {
	c.t.Helper()
	deadline := time.Now().Add(waitTimeout)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			c.t.Fatalf("coordtest: %s: timed out after %v: %v", op, waitTimeout, err)
		}
		<-time.After(pollInterval)
	}
}
