package agentclient

import (
	"context"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// renewerFunc implements sideband.LeaseRenewer.
type renewerFunc func(context.Context, sideband.LeaseRenewal) (time.Duration, error)

func (f renewerFunc) RenewLease(ctx context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
	return f(ctx, r)
}

var testRenewal = sideband.LeaseRenewal{ID: 7, Password: []byte("secret"), Timeout: time.Minute, Seen: 9}

// restartWith restarts the only member with the given renewer, and waits until c is connected.
func (h *testCluster) restartWith(c *Client, renewer sideband.LeaseRenewer) {
	h.t.Helper()
	h.kill(0)
	polltest.Until(h.t, "the client is disconnected", time.Millisecond, time.Minute,
		func() bool { return c.Member() == "" })
	h.renewer = renewer
	h.start(0)
	polltest.UntilNoError(h.t, "the client is connected", 10*time.Millisecond, time.Minute, c.ReadyErr)
}

func TestRenewLeaseFollowsUpgradeAndRollbackOfMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		wantUnsupported := func() {
			t.Helper()
			if _, err := c.RenewLease(t.Context(), testRenewal); !errors.Is(err, errors.ErrUnsupported) {
				t.Errorf("RenewLease at an older member = %v, want ErrUnsupported", err)
			}
		}
		wantUnsupported()

		h.restartWith(c, renewerFunc(func(_ context.Context, r sideband.LeaseRenewal) (time.Duration, error) {
			if !reflect.DeepEqual(r, testRenewal) {
				t.Errorf("request at the member = %+v, want %+v", r, testRenewal)
			}
			return time.Second, nil
		}))
		if got, err := c.RenewLease(t.Context(), testRenewal); got != time.Second || err != nil {
			t.Errorf("RenewLease = %v, %v, want the member's result, 1s", got, err)
		}

		h.restartWith(c, nil)
		wantUnsupported()
	})
}

func TestRenewLeaseCanBeRetriedAfterLossOfMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		wantUnavailable := func(when string) {
			if _, err := c.RenewLease(t.Context(), testRenewal); !errors.Is(err, tiers.ErrUnavailable) {
				t.Errorf("RenewLease %s = %v, want ErrUnavailable", when, err)
			}
		}
		h.restartWith(c, renewerFunc(func(context.Context, sideband.LeaseRenewal) (time.Duration, error) {
			return 0, tiers.ErrClosed
		}))
		wantUnavailable("at a stopping member")

		arrived, returned := make(chan struct{}), make(chan struct{})
		h.restartWith(c, renewerFunc(func(ctx context.Context, _ sideband.LeaseRenewal) (time.Duration, error) {
			close(arrived)
			<-ctx.Done()
			return 0, tiers.ErrUnavailable
		}))
		go func() {
			defer close(returned)
			wantUnavailable("while the member fails")
		}()
		<-arrived
		h.kill(0)
		<-returned
		time.Sleep(time.Second)
		wantUnavailable("without a member")
	})
}
