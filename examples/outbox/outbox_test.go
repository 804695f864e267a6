//go:build integration || long

package outbox

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
)

const order = "/orders/17"

// destination is the system into which a consumer copies the changes. As the manual advises, it
// ignores an entry unless its name is greater than that of the last one.
type destination struct {
	mu      sync.Mutex
	last    string
	changes []string
}

func (d *destination) store(entry data.Znode) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if entry.Name() > d.last {
		d.last = entry.Name()
		d.changes = append(d.changes, string(entry.Value))
	}
}

func (d *destination) stored() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.changes)
}

// scenario is a cluster with a producer, and a consumer that runs in an election on an agent.
type scenario struct {
	*coordtest.Cluster
	t                  *testing.T
	producer, consumer int
	published          []string
	destination        destination
}

// handleTime is how long the consumer takes to store one change.
const handleTime = time.Second

func newScenario(t *testing.T) *scenario {
	s := &scenario{Cluster: coordtest.NewCluster(t, 3, coordtest.Seed(1)), t: t}
	s.producer = s.AddAgent()
	s.consumer = s.AddAgent()
	s.Go(s.consumer, func(ctx context.Context) {
		client := s.Agent(s.consumer)
		lead := func(ctx context.Context, _ *lock.Leadership) error {
			return Consume(ctx, client, func(entry data.Znode) error {
				select {
				case <-time.After(handleTime):
					s.destination.store(entry)
					return nil
				case <-ctx.Done():
					return ctx.Err()
				}
			})
		}
		if err := lock.NewElection(client, "/locks/outbox").Run(ctx, nil, lead); ctx.Err() == nil {
			t.Errorf("the consumer stopped: %v", err)
		}
	})
	time.Sleep(time.Second) // the consumer starts before the outbox exists
	return s
}

// publish overwrites one znode several times without a pause, so that a watch would skip values.
func (s *scenario) publish(count int) {
	s.t.Helper()
	for range count {
		value := fmt.Sprint(len(s.published))
		if err := Publish(s.t.Context(), s.Agent(s.producer), order, []byte(value)); err != nil {
			s.t.Fatalf("Publish(%s) = %v", value, err)
		}
		s.published = append(s.published, order+"\n"+value)
	}
}

// checkDelivered waits for the consumer, and checks that it has stored each change, in order.
func (s *scenario) checkDelivered() {
	s.t.Helper()
	time.Sleep(time.Minute)
	if got := s.destination.stored(); !slices.Equal(got, s.published) {
		s.t.Errorf("stored changes = %q, want %q", got, s.published)
	}
	left, err := data.Children(s.t.Context(), s.Agent(s.producer), "/outbox")
	if err != nil || len(left) > 0 {
		s.t.Errorf("entries in the outbox = %q, %v; want none", left, err)
	}
}

func TestConsumerMissesNoChangeAcrossRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScenario(t)
		s.publish(5)
		time.Sleep(2*handleTime + handleTime/2) // the consumer is handling the third change
		s.Crash(s.consumer)
		if got := s.destination.stored(); len(got) != 2 {
			t.Fatalf("changes stored before the crash = %q, want two", got)
		}
		s.publish(10)
		s.Restart(s.consumer)
		s.checkDelivered()
	})
}

func TestConsumerResumesAfterLostResponseAndPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScenario(t)
		s.LoseResponse(s.consumer, "/outbox")
		s.publish(5)
		time.Sleep(2*handleTime + handleTime/2)
		s.Isolate(s.consumer) // it stores the current change, but cannot delete the entry
		s.publish(5)
		time.Sleep(30 * time.Second)
		s.Heal()
		s.checkDelivered()
	})
}

func TestChangeWithLostResponseIsDelivered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScenario(t)
		s.LoseResponse(s.producer, order)
		err := Publish(t.Context(), s.Agent(s.producer), order, []byte("paid"))
		if !errors.Is(err, strata.ErrUnknownOutcome) {
			t.Fatalf("Publish() = %v, want ErrUnknownOutcome", err)
		}
		s.published = append(s.published, order+"\npaid")
		s.checkDelivered()
	})
}
