package zk_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/zk"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/zkcompat"
)

// serve starts one member with a ZooKeeper listener, and returns the listener's address.
func serve(t *testing.T) string {
	t.Helper()
	node, err := coord.Open(t.Context(), coord.Config{Name: "one", Dir: t.TempDir(),
		Bind: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := node.Abort(); err != nil {
			t.Error(err)
		}
	})
	if err := node.Ready(t.Context()); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server, err := zkcompat.Listen(zkcompat.Config{Listen: l, Tier: node.Tier(),
		Sessions: node.Sessions(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := server.Close(ctx); err != nil {
			t.Error(err)
		}
	})
	return l.Addr().String()
}

// drive runs a workload, and returns its results and the number of marks before each.
func drive(t *testing.T, spec load.Spec) (results []load.Result, marks []int) {
	t.Helper()
	var b bytes.Buffer
	// Confirm the failover's leader failure immediately, without killing a server.
	if err := zk.Run(t.Context(), spec, load.NewOut(&b), bytes.NewReader([]byte("killed\n"))); err != nil {
		t.Fatalf("%s: %v", spec.Kind, err)
	}
	dec, n := json.NewDecoder(&b), 0
	for {
		var l load.Line
		if err := dec.Decode(&l); err == io.EOF {
			return results, marks
		} else if err != nil {
			t.Fatal(err)
		}
		if l.Result == nil {
			n++
			continue
		}
		// On a busy machine, a short measurement may complete no operation.
		if l.Result.Count == 0 && spec.Duration > 0 && spec.Duration < 10*time.Second {
			spec.Duration *= 4
			return drive(t, spec)
		}
		results, marks, n = append(results, *l.Result), append(marks, n), 0
	}
}

func TestEveryWorkloadProducesResult(t *testing.T) {
	addr := serve(t)
	base := load.Spec{Servers: []string{addr}, Root: "/bench", Sessions: 3, Depth: 4, Keys: 300,
		Size: 100, Duration: 100 * time.Millisecond, Rate: 2000}
	for _, c := range []struct {
		kind, op string
		marks    int
	}{
		{"closed", "set", 2}, {"closed", "create", 2}, {"closed", "get", 2}, {"closed", "mixed", 2},
		{"closed", "mixed-watch", 2}, {"paced", "set", 2}, {"overload", "set", 2},
		{"connect", "", 2}, {"locks", "", 2}, {"new-locks", "", 2},
		{"failover", "", 1}, {"recover", "", 0},
	} {
		spec := base
		spec.Kind, spec.Op, spec.Locks, spec.Since = c.kind, c.op, 2, time.Now().UnixNano()
		results, marks := drive(t, spec)
		if len(results) != 1 || marks[0] != c.marks {
			t.Fatalf("%s %s: %d results with marks %v, want one with %d", c.kind, c.op,
				len(results), marks, c.marks)
		}
		r := results[0]
		if r.Count == 0 || r.Seconds <= 0 || len(r.Errors) > 0 {
			t.Errorf("%s %s: %d operations in %v s, errors %v; want some operations and no errors",
				c.kind, c.op, r.Count, r.Seconds, r.Errors)
		}
		if c.marks == 2 {
			l, err := load.DecodeLatency(r.Latency)
			if err != nil || l.Count() == 0 || l.At(1) <= 0 {
				t.Errorf("%s %s: decode latency: error %v, want a non-empty histogram", c.kind, c.op, err)
			}
		}
	}
}

func TestWatchersReportFanOut(t *testing.T) {
	spec := load.Spec{Kind: "watchers", Servers: []string{serve(t)}, Root: "/bench", Sessions: 20,
		Rounds: 3, Size: 10}
	results, marks := drive(t, spec)
	if len(results) != 1 || marks[0] != 2 {
		t.Fatalf("results = %+v with marks %v, want one with two marks", results, marks)
	}
	if results[0].Count != 60 || results[0].Values["last"] <= 0 {
		t.Errorf("result = %+v, want a fan-out with 60 reads", results[0])
	}
}

func TestNewLocksLeavesNoContainers(t *testing.T) {
	addr := serve(t)
	drive(t, load.Spec{Kind: "new-locks", Servers: []string{addr}, Root: "/bench", Sessions: 2,
		Depth: 3, Duration: 100 * time.Millisecond})
	c, err := zk.Dial(t.Context(), addr, zk.DialOptions{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Disconnect()
	children := func(path string) []string {
		r, err := c.Do(&jute.NodeOp{Op: jute.OpGetChildren, Path: path}, nil)
		if err != nil || r.Code != jute.CodeOK {
			t.Fatalf("list %s = %+v, %v; want success", path, r, err)
		}
		return jute.NewDecoder(r.Body).Strings()
	}
	if left := children("/bench/" + children("/bench")[0]); len(left) > 0 {
		t.Errorf("locks after the workload = %q, want none", left)
	}
}

func TestWatcherProcessReportsEachRound(t *testing.T) {
	addr := serve(t)
	// The watchers workload creates the watched znode.
	drive(t, load.Spec{Kind: "watchers", Servers: []string{addr}, Root: "/bench", Sessions: 1,
		Rounds: 1})
	in, inputWriter := io.Pipe()
	outputReader, out := io.Pipe()
	ended := make(chan error, 1)
	go func() {
		err := zk.Run(t.Context(), load.Spec{Kind: "watcher-process", Servers: []string{addr},
			Root: "/bench", Sessions: 5}, load.NewOut(out), in)
		ended <- errors.Join(err, out.Close())
	}()
	lines := json.NewDecoder(outputReader)
	ready := func() {
		var l load.Line
		if err := lines.Decode(&l); err != nil || l.Mark != load.MarkReady {
			t.Fatalf("line = %+v, %v; want a ready mark", l, err)
		}
	}
	ready()
	if _, err := io.WriteString(inputWriter, "round\n"); err != nil {
		t.Fatal(err)
	}
	ready()
	before := time.Now()
	c, err := zk.Dial(t.Context(), addr, zk.DialOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if r, err := c.Do(&jute.NodeOp{Op: jute.OpSetData, Path: "/bench/watched", Version: -1},
		nil); err != nil || r.Code != jute.CodeOK {
		t.Fatalf("set = %+v, %v; want success", r, err)
	}
	var l load.Line
	if err := lines.Decode(&l); err != nil || l.Result == nil || l.Result.Count != 5 {
		t.Fatalf("line = %+v, %v; want a result for 5 watchers", l, err)
	}
	if last := time.UnixMicro(int64(l.Result.Values["last"] * 1e6)); last.Before(before.Truncate(time.Millisecond)) {
		t.Errorf("last read at %v, want it after the write at %v", last, before)
	}
	if err := errors.Join(c.Close(), inputWriter.Close(), <-ended); err != nil {
		t.Error(err)
	}
}

func TestPopulateCreatesAllKeys(t *testing.T) {
	addr := serve(t)
	spec := load.Spec{Kind: "populate", Servers: []string{addr}, Root: "/bench", Keys: 1030, Size: 10}
	if results, _ := drive(t, spec); results[0].Count != 1030 {
		t.Errorf("populate = %+v, want 1030 keys", results)
	}
	// Reads must find every key.
	spec.Kind, spec.Op, spec.Sessions, spec.Depth, spec.Duration = "closed", "get", 2, 8, 50*time.Millisecond
	if results, _ := drive(t, spec); results[0].Count == 0 || len(results[0].Errors) > 0 {
		t.Errorf("reads = %+v, want some reads and no errors", results)
	}
}

func TestWorkloadsFailWithoutServers(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	for _, kind := range []string{"closed", "paced", "locks", "watchers", "populate", "none"} {
		spec := load.Spec{Kind: kind, Op: "set", Servers: []string{addr}, Root: "/bench",
			Sessions: 1, Depth: 1, Keys: 1, Locks: 1, Rate: 1}
		var b bytes.Buffer
		if err := zk.Run(t.Context(), spec, load.NewOut(&b), nil); err == nil {
			t.Errorf("%s succeeded with output %q, want an error", kind, b.String())
		}
	}
}
