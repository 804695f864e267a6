package data_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/session"
)

const workerTimeout = 10 * time.Second

// worker is a process whose session owns the znode /workers/1.
type worker struct {
	cluster *coordtest.Cluster
	index   int
	client  strata.Client
	session *session.Session
}

// onEachWorker runs f on fake time, with a worker at a member and with one at an agent.
func onEachWorker(t *testing.T, f func(t *testing.T, w *worker)) {
	t.Parallel()
	for _, kind := range []string{"member", "agent"} {
		t.Run(kind, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				w := &worker{cluster: seeded.NewCluster(t, 3)}
				w.client = w.cluster.Node(0)
				if kind == "agent" {
					w.index = w.cluster.AddAgent()
					w.client = w.cluster.Agent(w.index)
				}

				var err error
				if w.session, err = w.client.NewSession(t.Context(), workerTimeout); err != nil {
					t.Fatal(err)
				}
				_, err = new(data.Txn).CreateEphemeral("/workers/1", nil).Commit(t.Context(), w.session)
				if err != nil {
					t.Fatal(err)
				}
				f(t, w)
			})
		})
	}
}

// wantWritesRefused checks that no kind of write succeeds through the worker's session.
func (w *worker) wantWritesRefused(t *testing.T) {
	t.Helper()
	ctx, s := t.Context(), w.session
	if _, err := data.Put(ctx, w.client, "/kept/child", nil); err != nil {
		t.Fatalf("Put through the node = %v, want success", err)
	}

	put := func(path string, size int, opts ...data.Option) error {
		_, err := data.Put(ctx, s, path, make([]byte, size), opts...)
		return err
	}
	update := func(path string) error {
		_, err := data.Update(ctx, s, path, func([]byte, bool) ([]byte, error) { return nil, nil })
		return err
	}
	_, _, createErr := data.Create(ctx, s, "/workers/1", nil)
	_, commitErr := new(data.Txn).Put("/workers/1", nil).Commit(ctx, s)
	for name, err := range map[string]error{
		"Put":                       put("/workers/1", 1),
		"Put with a TTL":            put("/workers/1", 1, data.TTL(time.Hour)),
		"Put of a large value":      put("/workers/1", 5<<20),
		"Put on an eventual route":  put("/services/worker", 1),
		"Create":                    createErr,
		"Commit":                    commitErr,
		"Update":                    update("/kept"),
		"Update of a missing znode": update("/workers/1"),
		"Delete":                    data.Delete(ctx, s, "/kept", data.Recursive()),
	} {
		if !errors.Is(err, strata.ErrSessionExpired) {
			t.Errorf("%s = %v, want ErrSessionExpired", name, err)
		}
	}

	if _, err := data.Stat(ctx, s, "/workers/1"); !errors.Is(err, strata.ErrNoNode) {
		t.Errorf("Stat of the worker's znode = %v, want ErrNoNode", err)
	}
}

func TestClosedSessionWritesNothing(t *testing.T) {
	onEachWorker(t, func(t *testing.T, w *worker) {
		if err := w.session.Close(t.Context()); err != nil {
			t.Fatal(err)
		}
		w.wantWritesRefused(t)
	})
}

func TestExpiredSessionWritesNothing(t *testing.T) {
	onEachWorker(t, func(t *testing.T, w *worker) {
		w.cluster.Isolate(w.index)
		time.Sleep(2 * workerTimeout)
		w.cluster.Heal()
		w.cluster.WaitReady()
		w.wantWritesRefused(t)
	})
}

func TestSessionWritesWhileCloseWaitsForLockHolder(t *testing.T) {
	onEachWorker(t, func(t *testing.T, w *worker) {
		held, err := lock.New(w.session, "/locks/job").Acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		closed := make(chan error)
		go func() { closed <- w.session.Close(t.Context()) }()
		<-held.Context().Done()

		time.Sleep(time.Second)
		if _, err := data.Put(t.Context(), w.session, "/results/1", nil); err != nil {
			t.Errorf("Put during Close = %v, want success", err)
		}
		_ = held.Release(t.Context()) // reports that Close has ended the lock
		if err := <-closed; err != nil {
			t.Error(err)
		}
	})
}

// An agent either keeps its member, or fails over to one that cannot attach the session.
func TestSessionWritesToEventualRouteWithoutQuorum(t *testing.T) {
	for name, survivor := range map[string]int{"first": 0, "second": 1, "third": 2} {
		t.Run(name+" member survives", func(t *testing.T) {
			onEachWorker(t, func(t *testing.T, w *worker) {
				survivor := survivor
				if w.index == 0 {
					survivor = 0
				}
				time.Sleep(time.Second) // every member applies the worker's znode
				w.cluster.Crash((survivor + 1) % 3)
				w.cluster.Crash((survivor + 2) % 3)
				time.Sleep(3 * time.Second)

				ctx, cancel := context.WithTimeout(t.Context(), workerTimeout/2)
				defer cancel()
				if _, err := data.Put(ctx, w.session, "/services/worker", nil); err != nil {
					t.Errorf("Put = %v, want success", err)
				}
			})
		})
	}
}

// The write succeeds for as long as the member still has the session.
func TestSessionWithLapsedLeaseIsNotReportedAsMoved(t *testing.T) {
	onEachWorker(t, func(t *testing.T, w *worker) {
		w.cluster.Crash(1)
		w.cluster.Crash(2)
		time.Sleep(3 * workerTimeout)
		_, err := data.Put(t.Context(), w.session, "/services/worker", nil)
		if err != nil && !errors.Is(err, strata.ErrSessionExpired) {
			t.Errorf("Put = %v, want success or ErrSessionExpired", err)
		}
	})
}
