package transport

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

const followerAddr = "10.0.0.2:7400"

// openPair returns the transports of a leader in term 1 with n log entries of the given size, and
// of its follower, which the caller must serve.
func openPair(t *testing.T, n uint64, size int) (leader, follower *Transport) {
	t.Helper()
	net := simnet.New(1)
	leader, stopLeader := open(t, net, "10.0.0.1")
	t.Cleanup(stopLeader)
	follower, stopFollower := open(t, net, "10.0.0.2")
	t.Cleanup(stopFollower)
	leader.c.Log, leader.c.EntriesAtOnce = raft.NewInmemStore(), 8
	leader.c.LastIndex = func() uint64 { return n }
	leader.c.Gone = func(*raft.Log) bool { return false }
	leader.c.Follows = func(raft.ServerID, uint64) bool { return true }
	for i := range n {
		if err := leader.c.Log.StoreLog(&raft.Log{Index: i + 1, Term: 1,
			Data: make([]byte, size)}); err != nil {
			t.Fatal(err)
		}
	}
	return leader, follower
}

// request returns the AppendEntries request that Raft would build for the entries after prev.
func request(leader *Transport, prev uint64) *raft.AppendEntriesRequest {
	req := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: prev, PrevLogTerm: 1}
	req.Addr = []byte("leader")
	for x := new(raft.Log); len(req.Entries) < leader.c.EntriesAtOnce; x = new(raft.Log) {
		if leader.c.Log.GetLog(lastIndex(req)+1, x) != nil {
			break
		}
		req.Entries = append(req.Entries, x)
	}
	return req
}

// serveLog accepts the requests that continue a log ending at last, and counts all requests.
func serveLog(follower *Transport, last, requests *atomic.Uint64) {
	for {
		select {
		case rpc := <-follower.Consumer():
			req := rpc.Command.(*raft.AppendEntriesRequest)
			ok := req.PrevLogEntry <= last.Load()
			if requests.Add(1); ok {
				last.Store(max(last.Load(), lastIndex(req)))
			}
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: ok}, nil)
		case <-follower.closed:
			return
		}
	}
}

// The transport sends more log entries than Raft requested, so that a lagging follower needs fewer
// round trips. Raft's own request must stay unchanged.
func TestAppendEntriesReadsAheadWithoutModifyingRequests(t *testing.T) {
	for _, tc := range []struct {
		entries      uint64
		size         int
		wantRequests uint64
	}{
		{entries: 8 + 2*chunkEntries, size: 10, wantRequests: 3},
		{entries: 16, size: chunkBytes / 2, wantRequests: 8},
	} {
		faketime.Test(t, func(t *testing.T) {
			leader, follower := openPair(t, tc.entries, tc.size)
			var last, requests atomic.Uint64
			go serveLog(follower, &last, &requests)
			for prev := uint64(0); prev < tc.entries; prev += 8 {
				req, resp := request(leader, prev), new(raft.AppendEntriesResponse)
				if err := leader.AppendEntries("b", followerAddr, req, resp); err != nil ||
					!resp.Success {
					t.Fatalf("AppendEntries after %d = %+v, %v, want success", prev, resp, err)
				}
				if !reflect.DeepEqual(req, request(leader, prev)) {
					t.Fatalf("the request after %d was modified", prev)
				}
				if last.Load() < lastIndex(req) {
					t.Fatalf("entry %d was acknowledged, but the follower's log ends at %d",
						lastIndex(req), last.Load())
				}
			}
			if got := requests.Load(); got != tc.wantRequests {
				t.Errorf("%d entries took %d requests, want %d", tc.entries, got, tc.wantRequests)
			}

			// After a rejection, earlier acknowledgements no longer count.
			last.Store(0)
			for _, prev := range []uint64{tc.entries, 8} {
				resp := new(raft.AppendEntriesResponse)
				if err := leader.AppendEntries("b", followerAddr, request(leader, prev),
					resp); err != nil || resp.Success {
					t.Errorf("AppendEntries after %d to an empty log = %+v, %v, want a rejection",
						prev, resp, err)
				}
			}
		})
	}
}

func TestDeposedLeaderSendsNoEntries(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		leader, follower := openPair(t, 8, 1)
		var last, requests atomic.Uint64
		go serveLog(follower, &last, &requests)
		p, err := leader.AppendEntriesPipeline("b", followerAddr)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		leader.c.Term = func() uint64 { return 2 }
		_, pipelineErr := p.AppendEntries(request(leader, 0), new(raft.AppendEntriesResponse))
		for name, err := range map[string]error{
			"pipeline": pipelineErr,
			"AppendEntries": leader.AppendEntries("b", followerAddr, request(leader, 0),
				new(raft.AppendEntriesResponse)),
			"InstallSnapshot": leader.InstallSnapshot("b", followerAddr,
				&raft.InstallSnapshotRequest{Term: 1},
				new(raft.InstallSnapshotResponse), strings.NewReader("")),
		} {
			if !errors.Is(err, errDeposed) {
				t.Errorf("%s: error = %v, want errDeposed", name, err)
			}
		}

		// Earlier releases send such requests.
		req := request(leader, 0)
		req.Entries[7].Term = 2
		err = leader.NetworkTransport.AppendEntries("b", Qualify("b", followerAddr), req,
			new(raft.AppendEntriesResponse))
		if err == nil || requests.Load() != 0 {
			t.Errorf("entry from a later term: error = %v and Raft received %d requests, want an error and none", err, requests.Load())
		}
	})
}

func TestHeartbeatIsAcknowledgedAndQueuedWhileRaftIsBusy(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		leader, follower := openPair(t, 0, 0)
		follower.SetHeartbeatHandler(func(raft.RPC) { t.Error("Raft's heartbeat handler was called") })
		for range 100 {
			heartbeat, resp := request(leader, 0), new(raft.AppendEntriesResponse)
			heartbeat.PrevLogTerm = 0
			if err := leader.AppendEntries("b", followerAddr, heartbeat, resp); err != nil ||
				!resp.Success {
				t.Fatalf("heartbeat = %+v, %v, want success", resp, err)
			}
		}
		if req := (<-follower.Consumer()).Command.(*raft.AppendEntriesRequest); !isHeartbeat(req) {
			t.Errorf("Raft received %+v, want a heartbeat", req)
		}
	})
}

// The check of whether an incoming snapshot is outdated must wait until Raft is idle, because the
// previous RPC may still change the log.
func TestSnapshotIsFilteredAfterRaftFinishesPreviousRPC(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, follower := openPair(t, 0, 0)
		var filtered atomic.Bool
		follower.c.Settled = func(raft.RPC) bool { filtered.Store(true); return true }
		follower.injected <- raft.RPC{Command: &raft.InstallSnapshotRequest{Term: 1}}
		if synctest.Wait(); filtered.Load() {
			t.Fatal("the snapshot was filtered while Raft was busy")
		}
		<-follower.Consumer()
		if synctest.Wait(); !filtered.Load() {
			t.Error("the snapshot was not filtered after Raft became idle")
		}
	})
}

func TestLogIsRetainedForFollowerUntilItStopsResponding(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var f followers
		check := func(when string, term uint64, want ...uint64) {
			t.Helper()
			if got := f.needed(term); !slices.Equal(got, want) {
				t.Errorf("%s: needed = %v, want %v", when, got, want)
			}
		}
		done := f.begin("a", 1, 10, false)
		check("first request to an unreachable follower", 1)
		done(false)
		done = f.begin("a", 1, 20, true)
		<-time.After(time.Hour)
		check("long snapshot transfer", 1, 20)
		check("next term", 2)
		done(true)
		f.begin("a", 1, 30, false)(false)
		check("one failed request", 1, 30)
		<-time.After(messageTimeout)
		check("no response", 1)
	})
}

// The pipeline sends new entries before Raft requests it. A deposed leader must stop doing so,
// because its commit index may already come from the next leader.
func TestEntriesAreNotSentAheadWithCommitIndexOfLaterTerm(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		leader, _ := openPair(t, 0, 0)
		inner := new(scriptedPipeline)
		p := newPipeline(inner, func() uint64 { return 20 }, leader.check)
		first := &raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 10, PrevLogTerm: 1}
		if _, err := p.AppendEntries(first, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		leader.c.Term = func() uint64 { return 2 }
		if p.sendNext([]*raft.Log{{Index: 11, Term: 1}}) {
			t.Errorf("the deposed leader sent %+v, want no request", inner.sent[1].req)
		}
	})
}
