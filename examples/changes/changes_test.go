//go:build integration || long

package changes

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
)

// scenario is a cluster with a producer, and a consumer that runs in an election on an agent. The
// consumer appends each new value to /audit, where a repeated change would show twice.
type scenario struct {
	*coordtest.Cluster
	t                  *testing.T
	producer, consumer int
	written            []string
}

// handleTime is how long the consumer takes for one change.
const handleTime = time.Second

func newScenario(t *testing.T) *scenario {
	withLog := coordtest.Configure(func(_ int, cfg *coord.Config) {
		cfg.InitialRoutes = []coord.Route{{Prefix: "/sched", Tier: coord.TierStrong, Changes: 64 << 10}}
	})
	s := &scenario{Cluster: coordtest.NewCluster(t, 3, coordtest.Seed(1), withLog), t: t}
	s.producer = s.AddAgent()
	s.consumer = s.AddAgent()
	s.put(jobsPath, "")
	if _, err := Start(t.Context(), s.Agent(s.producer)); err != nil {
		t.Fatalf("Start() = %v", err)
	}

	s.Go(s.consumer, func(ctx context.Context) {
		client := s.Agent(s.consumer)
		lead := func(ctx context.Context, l *lock.Leadership) error {
			return Consume(ctx, client, l, func(txn *data.Txn, change data.Change) {
				select {
				case <-time.After(handleTime):
				case <-ctx.Done():
				}
				txn.Create("/audit/entry-", change.New.Value, data.Sequential())
			})
		}
		if err := lock.NewElection(client, "/locks/audit").Run(ctx, nil, lead); ctx.Err() == nil {
			t.Errorf("the consumer stopped: %v", err)
		}
	})
	return s
}

func (s *scenario) put(path, value string) {
	s.t.Helper()
	if _, err := data.Put(s.t.Context(), s.Agent(s.producer), path, []byte(value)); err != nil {
		s.t.Fatalf("Put(%s) = %v", path, err)
	}
}

// write overwrites one znode several times without a pause, so that a watch would skip values.
func (s *scenario) write(count int) {
	for range count {
		s.written = append(s.written, fmt.Sprint(len(s.written)))
		s.put(jobsPath+"/17", s.written[len(s.written)-1])
	}
}

// checkAudited waits for the consumer, and checks that it has applied each change once, in order.
func (s *scenario) checkAudited() {
	s.t.Helper()
	time.Sleep(time.Minute)
	var got []string
	for z, err := range data.List(s.t.Context(), s.Agent(s.producer), "/audit", data.WithValues()) {
		if err != nil {
			s.t.Fatalf("List(/audit) = %v", err)
		}
		got = append(got, string(z.Value))
	}
	if !slices.Equal(got, s.written) {
		s.t.Errorf("audited values = %q, want %q", got, s.written)
	}
}

func TestEachChangeTakesEffectOnceAcrossCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScenario(t)
		s.write(5)
		time.Sleep(2*handleTime + handleTime/2) // the consumer is handling the third change
		s.Crash(s.consumer)
		s.write(10)
		s.Restart(s.consumer)
		s.checkAudited()
	})
}

func TestEachChangeTakesEffectOnceAcrossLostResponseAndPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScenario(t)
		s.LoseResponse(s.consumer, cursorPath)
		s.write(5)
		time.Sleep(2*handleTime + handleTime/2)
		s.Isolate(s.consumer)
		s.write(5)
		time.Sleep(30 * time.Second)
		s.Heal()
		s.checkAudited()
	})
}

func TestIdleConsumerKeepsItsCursorValidAndThenStopsWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScenario(t)
		for range 1000 { // replaces the log several times
			s.put("/sched/other", "x")
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		zxid := s.Node(0).Status().Zxid
		time.Sleep(time.Minute)
		if now := s.Node(0).Status().Zxid; now != zxid {
			t.Errorf("the idle consumer has advanced the zxid from %d to %d", zxid, now)
		}

		s.Crash(s.consumer)
		s.write(1)
		s.Restart(s.consumer)
		s.checkAudited()
	})
}
