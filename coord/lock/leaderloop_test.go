package lock_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/lock"
	"github.com/strata-coord/strata/tiers"
)

var errWork = errors.New("the work failed")

func wantNoLeader(t *testing.T, e *lock.Election) {
	t.Helper()
	if leader, err := e.Leader(t.Context()); !errors.Is(err, lock.ErrNoLeader) {
		t.Errorf("Leader after Run = %+v, %v, want ErrNoLeader", leader, err)
	}
}

func TestRunCampaignsAgainAfterEachKindOfLoss(t *testing.T) {
	withAgent(t, func(t *testing.T, c *coordtest.Cluster, a strata.Client) {
		partition := func() {
			c.Isolate(1)
			time.AfterFunc(25*time.Second, c.Heal)
		}
		terms := []func(context.Context, *lock.Leadership) error{
			func(ctx context.Context, _ *lock.Leadership) error {
				c.ExpireSessions(1)
				<-ctx.Done()
				return nil
			},
			func(ctx context.Context, l *lock.Leadership) error {
				noError(t, data.Delete(ctx, c.Node(0), l.Path()))
				<-ctx.Done()
				return ctx.Err()
			},
			func(ctx context.Context, _ *lock.Leadership) error {
				partition()
				<-ctx.Done()
				if cause := context.Cause(ctx); !errors.Is(cause, lock.ErrLost) {
					t.Errorf("cause of the context = %v, want ErrLost", cause)
				}
				return errWork
			},
			func(context.Context, *lock.Leadership) error {
				partition()
				return errWork // before the loss is known
			},
			func(context.Context, *lock.Leadership) error { return nil },
		}
		var last int64
		e := lock.NewElection(a, "/locks/e")
		err := e.Run(t.Context(), nil, func(ctx context.Context, l *lock.Leadership) error {
			if l.Token() <= last {
				t.Errorf("token = %d, want more than %d", l.Token(), last)
			}
			term := terms[0]
			terms, last = terms[1:], l.Token()
			return term(ctx, l)
		})
		if err != nil || len(terms) > 0 {
			t.Errorf("Run = %v with %d terms left, want nil after all terms", err, len(terms))
		}
		wantNoLeader(t, e)
	})
}

func TestRunResignsWhenFunctionFailsOrPanics(t *testing.T) {
	withAgent(t, func(t *testing.T, _ *coordtest.Cluster, a strata.Client) {
		e := lock.NewElection(a, "/locks/e")
		for _, resigns := range []bool{false, true} {
			err := e.Run(t.Context(), nil, func(ctx context.Context, l *lock.Leadership) error {
				if resigns {
					noError(t, l.Resign(t.Context()))
				}
				return errWork
			})
			if err != errWork {
				t.Errorf("Run = %v, want the function's error", err)
			}
			wantNoLeader(t, e)
		}
		defer func() {
			if got := recover(); got != errWork {
				t.Errorf("recovered %v, want the function's panic", got)
			}
			wantNoLeader(t, e)
		}()
		e.Run(t.Context(), nil, func(context.Context, *lock.Leadership) error { panic(errWork) })
	})
}

func TestCanceledRunLeadsUntilFunctionReturns(t *testing.T) {
	withAgent(t, func(t *testing.T, _ *coordtest.Cluster, a strata.Client) {
		e := lock.NewElection(a, "/locks/e")
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := e.Run(ctx, []byte("me"), func(ctx context.Context, _ *lock.Leadership) error {
			cancel()
			<-ctx.Done()
			time.Sleep(5 * time.Second)
			if leader, err := e.Leader(t.Context()); string(leader.Data) != "me" {
				t.Errorf("Leader while the function stops = %+v, %v, want the caller", leader, err)
			}
			return errWork
		})
		if !errors.Is(err, context.Canceled) || !errors.Is(err, errWork) {
			t.Errorf("Run = %v, want the cancellation and the function's error", err)
		}
		wantNoLeader(t, e)
	})
}

func TestRunReturnsPermanentErrors(t *testing.T) {
	withAgent(t, func(t *testing.T, c *coordtest.Cluster, a strata.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := lock.NewElection(a, "/locks/e").Run(ctx, nil, nil)
		if !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Run without a function = %v, want ErrBadArguments", err)
		}
		for _, client := range []interface {
			strata.Client
			Close() error
		}{c.Agent(1), c.Node(0)} {
			e := lock.NewElection(client, "/locks/e")
			err := e.Run(ctx, nil, func(context.Context, *lock.Leadership) error {
				return client.Close()
			})
			if !errors.Is(err, tiers.ErrClosed) || ctx.Err() != nil {
				t.Errorf("Run on a closed %T = %v, want ErrClosed", client, err)
			}
		}
	})
}

func TestRunCampaignsOnlyWhileHealthy(t *testing.T) {
	withAgent(t, func(t *testing.T, _ *coordtest.Cluster, a strata.Client) {
		recovery := time.Now().Add(time.Minute)
		check := func(context.Context) error {
			if time.Now().Before(recovery) {
				return errWork
			}
			return nil
		}
		e := lock.NewElection(a, "/locks/e", lock.Healthy(check, time.Second, 2))
		noError(t, e.Run(t.Context(), nil, func(context.Context, *lock.Leadership) error {
			if left := time.Until(recovery); left > 0 {
				t.Errorf("elected %v before the health check passed", left)
			}
			return nil
		}))
	})
}
