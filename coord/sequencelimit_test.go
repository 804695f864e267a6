package coord

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// sequenceClient is a member or an agent.
type sequenceClient interface {
	lock.Node
	data.Tree
}

// sequentialCalls returns calls that create a sequential child of /full or /pool/leases.
func sequentialCalls(ctx context.Context, n sequenceClient) map[string]func() error {
	return map[string]func() error{
		"Create": func() error {
			_, _, err := data.Create(ctx, n, "/full/job-", nil, data.Sequential())
			return err
		},
		"Txn": func() error { // the tree cannot predict this failure, so it goes through the log
			_, err := new(data.Txn).Put("/other", nil).Create("/full/job-", nil, data.Sequential()).
				Commit(ctx, n)
			return err
		},
		"Mutex": func() error {
			_, err := lock.New(n, "/full").Acquire(ctx)
			return err
		},
		"Semaphore": func() error {
			_, err := lock.NewSemaphore(n, "/pool", 2, lock.CuratorNames()).Acquire(ctx, 1)
			return err
		},
		"Election": func() error {
			return lock.NewElection(n, "/full").Run(ctx, nil,
				func(context.Context, *lock.Leadership) error { return nil })
		},
	}
}

// No call may mistake the error for a race with another creator, and retry.
func TestExhaustedSequenceIsExplainedToEveryClient(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := &aclFixture{testCluster: newTestCluster(t, 1, 2, nil)}
		t.Cleanup(c.close)
		c.node = c.members[0].current()
		c.seed(createOp("/full", ""), createOp("/pool", ""), createOp("/pool/leases", ""))
		for _, path := range []string{"/full", "/pool/leases"} {
			raise := tiers.Op{Kind: strong.OpRaiseCounter, Path: path, Version: math.MaxInt32}
			c.must(c.goClient(c.node.member().strong, super)(raise))
		}
		agent := c.testCluster.openAgent("10.0.2.1", "", c.addresses()...)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		for client, n := range map[string]sequenceClient{
			"first member": c.node, "second member": c.members[1].current(), "agent": agent,
		} {
			for name, call := range sequentialCalls(ctx, n) {
				err := call()
				if ctx.Err() != nil {
					t.Fatalf("%s: %s retried until its deadline: %v", client, name, err)
				}
				if !errors.Is(err, tiers.ErrNodeExists) {
					t.Errorf("%s: %s = %v, want ErrNodeExists", client, name, err)
				} else if !strings.Contains(err.Error(), "no sequence numbers left") {
					t.Errorf("%s: %s = %v, want the explanation", client, name, err)
				}
			}
		}

		create := createOp("/full/job-", "")
		create.Mode = tiers.PersistentSequential
		for client, submit := range map[string]submitFunc{
			"member": c.zkClient(c.node.Tier(), c.node.Sessions(), asAnonymous),
			"agent":  c.zkClient(agent.Tier(), agent.Sessions(), asAnonymous),
		} {
			if err := submit(create); !errors.Is(err, zk.ErrNodeExists) {
				t.Errorf("ZooKeeper create at the %s = %v, want NodeExists", client, err)
			}
		}
	})
}
