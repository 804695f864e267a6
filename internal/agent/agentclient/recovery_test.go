package agentclient

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The result of a settled write must not let the writer overwrite later changes.
func TestSettledWriteReportsItsOwnVersion(t *testing.T) {
	for name, op := range map[string]tiers.Op{
		"create": create("/new", tiers.Persistent),
		"set":    {Kind: tiers.OpSetData, Path: "/old", Version: tiers.AnyVersion},
		"set if": {Kind: tiers.OpSetData, Path: "/old", Version: 0},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newTestCluster(t, 3, memtier.Options{})
				c := h.client()
				do := func(t *testing.T, to tiers.Tier, op tiers.Op) tiers.Receipt {
					t.Helper()
					r, err := tiers.Do(t.Context(), to, tiers.Txn{Ops: []tiers.Op{op}})
					if err != nil {
						t.Fatal(err)
					}
					return r
				}
				do(t, c, create("/old", tiers.Persistent))
				h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
				p := c.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{op}})
				<-time.After(15 * time.Millisecond) // the response is in flight
				host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
				h.net.Down(host)
				otherWrite := tiers.Op{Kind: tiers.OpSetData, Path: op.Path, Version: tiers.AnyVersion}
				for range 2 {
					do(t, h.Tier, otherWrite)
				}
				r, err := p.Wait(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				got := r.Results[0].Stat
				if got.Mzxid != r.Zxid {
					t.Errorf("receipt zxid = %v, Mzxid = %v; want them equal", r.Zxid,
						got.Mzxid)
				}
				if op.Kind == tiers.OpSetData && got.Version != 1 {
					t.Errorf("version = %d, want 1", got.Version)
				}
				otherWrite.Version = got.Version
				_, err = tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{otherWrite}})
				if !errors.Is(err, tiers.ErrBadVersion) {
					t.Errorf("write conditional on version %d = %v, want ErrBadVersion",
						got.Version, err)
				}
			})
		})
	}
}

func TestWriteOvertakenByReattachIsResent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		h.refused = true
		c := h.client()
		l, err := c.Sessions().Open(t.Context(), 10*time.Second, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		p := c.Submit(t.Context(), tiers.Txn{
			Session: l.ID, Request: 1, Ops: []tiers.Op{create("/x", tiers.Ephemeral)},
		})
		<-time.After(5 * time.Millisecond) // the request is in flight
		host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
		h.net.Down(host)
		if r, err := p.Wait(t.Context()); err != nil || r.Results[0].Path != "/x" {
			t.Errorf("Wait() = %+v, %v; want /x created", r, err)
		}
	})
}

// A resent read must not show the effect of a write that followed it.
func TestReadsBeforeSettledWriteAreNotResent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		c := h.client()
		l, err := c.Sessions().Open(t.Context(), 10*time.Second, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"/x", "/y"} {
			txn := tiers.Txn{Session: l.ID, Ops: []tiers.Op{create(path, tiers.Persistent)}}
			if _, err := tiers.Do(t.Context(), c, txn); err != nil {
				t.Fatal(err)
			}
		}
		h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		read := func(path string) *tiers.Pending {
			q := tiers.Query{Path: path, Want: tiers.WantData, Session: l.ID}
			return c.Follow(t.Context(), q, nil)
		}
		x, y := read("/x"), read("/y")
		written := c.Submit(t.Context(), tiers.Txn{Session: l.ID, Ops: []tiers.Op{{
			Kind: tiers.OpSetData, Path: "/x", Data: []byte("new"), Version: 0,
		}}})
		laterRead := read("/x")
		<-time.After(15 * time.Millisecond) // the responses are in flight
		host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
		h.net.Down(host)
		if r, err := x.Wait(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("read before the write = %q, %v; want ErrUnavailable", r.View.Data, err)
		}
		// The write may have released a lock that protects the other znode.
		if _, err := y.Wait(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("earlier read of another znode returned %v, want ErrUnavailable", err)
		}
		if _, err := written.Wait(t.Context()); err != nil {
			t.Errorf("write = %v, want nil", err)
		}
		if r, err := laterRead.Wait(t.Context()); err != nil || string(r.View.Data) != "new" {
			t.Errorf("read after the write = %q, %v; want the new data", r.View.Data, err)
		}
	})
}

func TestWritesWithLostResponsesAreResolvedConcurrently(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		h.outcomeDelay = 3 * time.Millisecond
		c := h.client()
		var responses []*tiers.Pending
		const sessions, writes = 300, 300
		var leases []tiers.Lease
		for range sessions {
			l, err := c.Sessions().Open(t.Context(), 10*time.Second, func(error) {})
			if err != nil {
				t.Fatal(err)
			}
			leases = append(leases, l)
		}
		h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		submit := func(l *tiers.Lease) {
			responses = append(responses, c.Submit(t.Context(), tiers.Txn{
				Session: l.ID, Ops: []tiers.Op{create("/x-", tiers.PersistentSequential)},
			}))
		}
		for i := range leases {
			submit(&leases[i])
		}
		for range writes {
			submit(&leases[0])
		}
		<-time.After(15 * time.Millisecond) // the responses are in flight
		host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
		h.net.Down(host)
		started := time.Now()
		for _, p := range responses {
			if _, err := p.Wait(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(started); took > 500*time.Millisecond {
			t.Errorf("settling took %v, want at most 500ms", took)
		}
		v, err := c.Read(t.Context(), tiers.Query{Path: "/", Want: tiers.WantChildren})
		if err != nil || len(v.Children) != sessions+writes+1 { // and /zookeeper
			t.Errorf("/ has %d children, %v; want %d", len(v.Children), err, sessions+writes+1)
		}
	})
}

// unrecordedPath is a path whose failing create is rejected without an outcome record, as by the
// strong tier's eager check.
const unrecordedPath = "/parent/unrecorded"

func (s faultyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	if err := txn.Pipeline.Err(); err != nil {
		return tiers.Completed(tiers.Receipt{}, err)
	}
	if f := s.h.submitFault.Load(); f != nil && txn.Ops[0].Path == f.path {
		return tiers.Completed(tiers.Receipt{}, f.err)
	}
	if len(txn.Ops) == 1 && txn.Ops[0].Path == unrecordedPath {
		if _, err := s.Tier.Read(ctx, tiers.Query{Path: "/parent"}); err != nil {
			return tiers.Completed(tiers.Receipt{}, err)
		}
	}
	return s.Tier.Submit(ctx, txn)
}

func TestRejectedWriteIsNotResentAfterLaterWrite(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		c := h.client()
		submit := func(path string) *tiers.Pending {
			return c.Submit(t.Context(), tiers.Txn{Ops: []tiers.Op{create(path, tiers.Persistent)}})
		}
		if _, err := submit("/connected").Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		h.net.SetDelay(10*time.Millisecond, 10*time.Millisecond)
		child, parent := submit(unrecordedPath), submit("/parent")
		<-time.After(15 * time.Millisecond) // the responses are in flight
		host, _, _ := net.SplitHostPort(h.addrs[c.Member()[1]-'1'])
		h.net.Down(host)
		if _, err := parent.Wait(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := child.Wait(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("the earlier write returned %v, want ErrUnavailable", err)
		}
	})
}

// An agent has no password for a session that has ended, so members refuse to look up its writes.
func TestWriteOfEndedSessionDoesNotBlockFailover(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 2, memtier.Options{})
		h.identity.Trusted, h.password = false, []byte("secret")
		c := h.clientOf(h.addrs[:1])
		h.net.SetDelay(time.Millisecond, time.Millisecond)
		const ended = 4711
		p := c.Submit(t.Context(),
			tiers.Txn{Session: ended, Ops: []tiers.Op{create("/a", tiers.Ephemeral)}})
		h.kill(0)

		if _, err := c.Read(t.Context(), tiers.Query{Path: "/"}); err != nil {
			t.Errorf("Read during the failover = %v, want nil", err)
		}
		if _, err := p.Wait(t.Context()); !errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("the write returned %v, want ErrUnknownOutcome", err)
		}
	})
}
