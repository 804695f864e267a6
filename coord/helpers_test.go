package coord

import (
	"bytes"
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/simdisk"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// super bypasses every ACL.
var super = []tiers.Identity{{Scheme: "super"}}

// testLogger returns a debug logger if STRATA_TEST_LOG is set, and otherwise nil.
func testLogger(name string) *slog.Logger {
	if os.Getenv("STRATA_TEST_LOG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr,
		&slog.HandlerOptions{Level: slog.LevelDebug})).With("at", name)
}

// openNode opens a node that is closed when the test ends.
func openNode(t *testing.T, cfg Config) *Node {
	t.Helper()
	cfg.Logger = testLogger(cfg.Name)
	n, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Errorf("close %s: %v", cfg.Name, err)
		}
	})
	return n
}

// ready waits up to 30 seconds for the nodes to become ready.
func ready(t *testing.T, ns ...*Node) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	for _, n := range ns {
		if err := n.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
}

// until polls ok for up to 30 seconds.
func until(t *testing.T, desc string, ok func() bool) {
	t.Helper()
	polltest.Until(t, desc, 5*time.Millisecond, 30*time.Second, ok)
}

// create returns an operation that creates path with the path as its data.
func create(path string, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(path), Mode: mode,
		ACL: tiers.OpenACL}
}

// do commits op in session s, and fails the test on error.
func do(t *testing.T, tier tiers.Tier, s tiers.SessionID, op tiers.Op) tiers.Receipt {
	t.Helper()
	r, err := tiers.Do(t.Context(), tier, tiers.Txn{Session: s, Ops: []tiers.Op{op}})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func createOp(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: []byte(data), ACL: tiers.OpenACL}
}

func setOp(path, data string) tiers.Op {
	return tiers.Op{Kind: tiers.OpSetData, Path: path, Data: []byte(data), Version: -1}
}

func deleteOp(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: -1}
}

func failOnError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func putValue(t *testing.T, n *Node, path, value string) {
	t.Helper()
	_, err := n.Put(t.Context(), path, []byte(value))
	failOnError(t, err)
}

// second returns the error of a call that has two results.
func second[T any](_ T, err error) error { return err }

// awaitSettings waits until the cluster has committed its settings.
func awaitSettings(t *testing.T, n *Node) {
	t.Helper()
	until(t, "the settings are committed", func() bool { return n.Settings().Revision > 0 })
}

// leaderOf waits until exactly one of the nodes leads.
func leaderOf(t *testing.T, ns []*Node) (leader *Node, others []*Node) {
	t.Helper()
	until(t, "exactly one member leads", func() bool {
		leader, others = nil, nil
		for _, n := range ns {
			if n.member().strong.Leads() {
				leader = n
			} else {
				others = append(others, n)
			}
		}
		return leader != nil && len(others) == len(ns)-1
	})
	return leader, others
}

// votersOf returns the sorted names of the voters in the Raft configuration of n.
func votersOf(n *Node) (names []string) {
	for _, s := range n.member().strong.Servers() {
		if s.Voter {
			names = append(names, s.Name)
		}
	}
	slices.Sort(names)
	return names
}

// eventChan is a Watcher that sends events to a channel.
type eventChan chan tiers.Event

func (h eventChan) Notify(ev tiers.Event) { h <- ev }

type nopWatcher struct{}

func (*nopWatcher) Notify(tiers.Event) {}

// logBuffer collects log output at the default level.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// lines counts the lines that contain all of the words.
func (l *logBuffer) lines(words ...string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
lines:
	for line := range strings.Lines(l.b.String()) {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue lines
			}
		}
		n++
	}
	return n
}

// withSimulatedDisk is a Config.strongParts that keeps Raft's state in memory, for one start.
func withSimulatedDisk(c *strong.Config) {
	c.Stores = func() (*strong.Stores, error) {
		log, stable, snapshots := simdisk.New(4, 0).Open()
		return &strong.Stores{Log: log, Stable: stable, Snapshots: snapshots}, nil
	}
}
