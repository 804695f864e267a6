package book

import (
	"encoding/json"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

// recordMany records n copies of x at the current time.
func recordMany(r *Recorder, n int, x traffic.Request) {
	x.For, x.At, x.Op = 1, time.Now(), "getData"
	for range n {
		r.Record(&x)
	}
}

// mergeRecorders merges the last minute of each recorder, after a round trip through JSON.
func mergeRecorders(t *testing.T, recorders map[string]*Recorder, rows int) *Report {
	t.Helper()
	snapshots := make(map[string]*Snapshot)
	for name, r := range recorders {
		snapshots[name] = r.Snapshot(time.Minute, true)
	}
	b, err := json.Marshal(snapshots)
	if err != nil {
		t.Fatal(err)
	}
	var received map[string]*Snapshot
	if err := json.Unmarshal(b, &received); err != nil {
		t.Fatal(err)
	}
	return Merge(received, time.Now(), rows)
}

// The client arrives when each member's table is full, so no member even has a row for it.
func TestMergeFindsClientThatIsBusiestOnlyInSum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		recorders := make(map[string]*Recorder)
		for m, name := range []string{"a", "b", "c"} {
			r := NewRecorder()
			recorders[name] = r
			for i := range 200 {
				addr := netip.AddrFrom4([4]byte{10, 0, byte(m), byte(i)})
				recordMany(r, 5, traffic.Request{
					Client: netip.AddrPortFrom(addr, 1), Path: fmt.Sprintf("/%s/%d", name, i),
				})
			}
			recordMany(r, 2+m, traffic.Request{
				Client: netip.MustParseAddrPort("10.9.9.9:1"), Path: "/spread/x",
			})
		}
		r := mergeRecorders(t, recorders, 1)
		for name, row := range map[string]Row{"10.9.9.9": r.Clients[0], "/spread/x": r.Paths[0]} {
			if row.Name != name || row.Requests != 9 {
				t.Fatalf("busiest row = %+v, want %s with 9 requests", row, name)
			}
			if want := []string{"c", "b", "a"}; !slices.Equal(row.Via.Members, want) {
				t.Errorf("members of %s = %v, want %v", name, row.Via.Members, want)
			}
		}
	})
}

func TestMergeEqualsOneRecorderOfAllRequests(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		fast, slow, both := NewRecorder(), NewRecorder(), NewRecorder()
		x := traffic.Request{Path: "/a/b", Tag: "shop", Session: 7, In: 10, Out: 20, Watch: true,
			Client: netip.MustParseAddrPort("10.0.0.1:1"), Took: time.Millisecond}
		recordMany(fast, 970, x)
		recordMany(both, 970, x)
		<-time.After(20 * time.Second)
		x.Took, x.Error, x.Held = time.Second, "NoNode", time.Second
		recordMany(slow, 30, x)
		recordMany(both, 30, x)
		<-time.After(5 * time.Second)

		got := mergeRecorders(t, map[string]*Recorder{"fast": fast, "slow": slow, "idle": NewRecorder()}, 5)
		want := both.Report(time.Minute, 5)
		if got.Total != want.Total {
			t.Errorf("total = %+v, want %+v", got.Total, want.Total)
		}
		if math.Abs(float64(got.Total.P95)/float64(time.Millisecond)-1) > accuracy {
			t.Errorf("p95 = %v, want 1ms", time.Duration(got.Total.P95))
		}
		if !got.From.Equal(want.From) || got.Seconds() != 20 {
			t.Errorf("period = %v to %v, want 20s from %v", got.From, got.To, want.From)
		}
		got.Sessions[0].Via = nil
		if !slices.Equal(got.Sessions, want.Sessions) {
			t.Errorf("sessions = %+v, want %+v", got.Sessions, want.Sessions)
		}
		var members []string
		for _, row := range got.Members {
			members = append(members, fmt.Sprint(row.Name, " ", row.Requests))
		}
		if want := []string{"fast 970", "slow 30", "idle 0"}; !slices.Equal(members, want) {
			t.Errorf("members = %q, want %q", members, want)
		}
	})
}

func TestRowNamesItsBusiestAgents(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, b := NewRecorder(), NewRecorder()
		for i := range 20 {
			recordMany(a, 1, traffic.Request{Path: "/shared/x", Agent: fmt.Sprint("quiet", i)})
		}
		recordMany(a, 50, traffic.Request{Path: "/shared/x", Agent: "loud"})
		recordMany(b, 3, traffic.Request{Path: "/own/x", Agent: "loud"})
		r := mergeRecorders(t, map[string]*Recorder{"a": a, "b": b}, 5)
		if via := r.Paths[0].Via; len(via.Agents) != 3 || via.Agents[0] != "loud" || !via.MoreAgents {
			t.Errorf("via of /shared/x = %+v, want three of many agents, starting with loud", via)
		}
		want := &Via{Members: []string{"b"}, Agents: []string{"loud"}}
		if via := r.Paths[1].Via; !reflect.DeepEqual(via, want) {
			t.Errorf("via of /own/x = %+v, want %+v", via, want)
		}
		if row := r.Agents[0]; row.Name != "loud" || row.Requests != 53 {
			t.Errorf("busiest agent = %+v, want loud with 53 requests", row)
		}
	})
}

func TestSnapshotOfLongNamesIsBoundedAndKeepsBusiestRow(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		r := NewRecorder()
		for i := range 100 {
			recordMany(r, 2, traffic.Request{Path: fmt.Sprint("/a/", i, strings.Repeat("<", 10<<10))})
		}
		recordMany(r, 3, traffic.Request{Path: "/a/busy"})
		b, err := json.Marshal(r.Snapshot(time.Minute, true))
		if err != nil || len(b) > maxTableBytes+4<<10 {
			t.Errorf("the snapshot has %d bytes (%v), want at most about %d", len(b), err, maxTableBytes)
		}
		if got := mergeRecorders(t, map[string]*Recorder{"a": r}, 1).Paths[0].Name; got != "/a/busy" {
			t.Errorf("busiest path = %.20q, want /a/busy", got)
		}
	})
}

// The test blocks a report before it reaches two intervals, and rolls one up into the other.
func TestReportNeitherBlocksRequestsNorCountsRolledUpIntervalTwice(t *testing.T) {
	r := NewRecorder()
	r.mu.Lock()
	now := time.Now()
	fine, coarse := r.bookAt(2, now), r.bookAt(3, now.Truncate(2*time.Minute))
	blocker := r.bookAt(1, now)
	r.mu.Unlock()
	fine.Add(&traffic.Request{For: 1, At: now})
	coarse.Add(&traffic.Request{For: 1, At: now})
	recordMany(r, 1, traffic.Request{}) // stays pending until the report has begun

	blocker.mu.Lock()
	var report *Report
	var work sync.WaitGroup
	work.Go(func() { report = r.Report(time.Hour, 1) })
	for begun := false; !begun; {
		r.mu.Lock()
		begun = slices.ContainsFunc(r.levels[0].slices, func(s slice) bool { return s.book != nil })
		if begun {
			s, _ := r.levels[2].at(now)
			r.rollUp(2, s)
		}
		r.mu.Unlock()
	}
	blocker.mu.Unlock()
	work.Wait()
	if report.Total.Requests != 3 {
		t.Errorf("requests = %d, want 3", report.Total.Requests)
	}
}
