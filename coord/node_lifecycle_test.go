package coord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/tiers"
)

func TestCloseReleasesResourcesAndKeepsData(t *testing.T) {
	leak := goleak.IgnoreCurrent()
	dir := t.TempDir()
	for round := range 5 {
		n, err := Open(t.Context(), Config{Name: "one", Dir: dir, Bind: "127.0.0.1:0"})
		if err != nil {
			t.Fatal(err)
		}
		ready(t, n)
		s, err := n.NewSession(t.Context(), 10*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		do(t, n.Tier(), s.ID(), create(fmt.Sprintf("/kept%d", round), tiers.Persistent))
		// The previous round's session ended with its member, so the path is free.
		do(t, n.Tier(), s.ID(), create("/owned", tiers.Ephemeral))
		if err := errors.Join(n.Close(), n.Close()); err != nil {
			t.Fatal(err)
		}
		if cause := context.Cause(s.Context()); !errors.Is(cause, tiers.ErrClosed) {
			t.Errorf("session cause after Close = %v, want ErrClosed", cause)
		}
		if _, err := n.NewSession(t.Context(), time.Second); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("NewSession after Close = %v, want ErrClosed", err)
		}
	}
	goleak.VerifyNone(t, leak)
}

// Each configuration fails at a different step of Open.
func TestFailedOpenLeaksNoGoroutines(t *testing.T) {
	one := openNode(t, Config{
		Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Join: []string{"127.0.0.1:0"},
	})
	ready(t, one)
	leak := goleak.IgnoreCurrent()
	for _, cfg := range []Config{
		{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0", Join: []string{one.Addr().String()}},
		{Name: "two", Dir: t.TempDir(), Bind: one.Addr().String()},
		{Name: "two", Dir: one.member().cfg.Dir, Bind: "127.0.0.1:0"},
		{Name: "two", Dir: t.TempDir(), Bind: "127.0.0.1:0",
			Routes: []Route{{Prefix: "/a/", Tier: TierStrong}}},
	} {
		if n, err := Open(t.Context(), cfg); err == nil {
			n.Close()
			t.Errorf("Open(%+v) succeeded, want an error", cfg)
		}
	}
	goleak.VerifyNone(t, leak)
}

func TestReadyErrReportsMissingVoters(t *testing.T) {
	alone := openNode(t, Config{Name: "m0", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		BootstrapExpect: 3})
	until(t, "ReadyErr reports the missing voters", func() bool {
		return strings.Contains(fmt.Sprint(alone.ReadyErr()), "2 more of 3 voters")
	})
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := alone.Ready(ctx); !errors.Is(err, context.DeadlineExceeded) ||
		!strings.Contains(err.Error(), "2 more of 3 voters") {
		t.Errorf("Ready = %v, want DeadlineExceeded that counts the missing voters", err)
	}
	if st := alone.Status(); st.Ready || st.Reason == "" {
		t.Errorf("Status() = %+v, want not ready, with a reason", st)
	}
	if _, err := alone.Session(ctx); !errors.Is(err, tiers.ErrUnavailable) {
		t.Errorf("Session = %v, want ErrUnavailable", err)
	}
	// A member without BootstrapExpect waits for an existing cluster.
	late := openNode(t, Config{Name: "late", Dir: t.TempDir(), Bind: "127.0.0.1:0",
		Join: []string{alone.Addr().String()}})
	if err := late.ReadyErr(); err == nil || !strings.Contains(err.Error(), "waiting") {
		t.Errorf("ReadyErr() = %v, want a waiting error", err)
	}
}

// Join may contain the member's own address, even under another host name.
func TestJoinMayIncludeOwnAddress(t *testing.T) {
	t.Parallel()
	addr, err := ports.Free()
	failOnError(t, err)
	_, port, err := net.SplitHostPort(addr)
	failOnError(t, err)
	ready(t, openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:" + port,
		Join: []string{"localhost:" + port, "127.0.0.1:" + port}}))
}

// A partitioned lock holder's context is canceled before another client can acquire the lock.
func TestPartitionedHolderIsCanceledBeforeEphemeralIsDeleted(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, testPartitionedHolderIsCanceledBeforeEphemeralIsDeleted)
}

func testPartitionedHolderIsCanceledBeforeEphemeralIsDeleted(t *testing.T, w *testNetwork) {
	ns := w.startVoters(3)
	for _, holder := range []int{0, 1, 2} { // includes the leader
		s, err := ns[holder].NewSession(t.Context(), 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		path := "/held" + fmt.Sprint(holder)
		do(t, ns[holder].Tier(), s.ID(), create(path, tiers.Ephemeral))
		do(t, ns[holder].Tier(), s.ID(), create("/services/"+path[1:], tiers.Ephemeral))
		canceled := make(chan time.Time, 1)
		s.Go(func(ctx context.Context) {
			<-ctx.Done()
			canceled <- time.Now()
		})
		ip := func(i int) string { return strings.TrimSuffix(ns[i%3].Addr().String(), ":7400") }
		other := (holder + 1) % 3
		cut := time.Now()
		w.net.Partition([]string{ip(holder)}, []string{ip(holder + 1), ip(holder + 2)})
		until(t, "the znode is deleted", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := ns[other].Tier().Read(ctx, tiers.Query{Path: path})
			return errors.Is(err, tiers.ErrNoNode)
		})
		gone := time.Now()
		select {
		case at := <-canceled:
			if kept := at.Sub(cut); kept < time.Second {
				t.Errorf("the session at member %d was canceled after %v, want at least 1s",
					holder, kept)
			}
			t.Logf("the session was canceled after %v, and its znode deleted after %v", at.Sub(cut),
				gone.Sub(cut))
		default:
			t.Errorf("the znode was deleted after %v, but the session at member %d is not canceled",
				gone.Sub(cut), holder)
		}
		w.net.Heal()
		until(t, "the holder's member has deleted the znode", func() bool {
			_, err := ns[holder].Tier().Read(t.Context(), tiers.Query{Path: path})
			return errors.Is(err, tiers.ErrNoNode)
		})
		ready(t, ns...)
	}
}
