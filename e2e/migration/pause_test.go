//go:build foreign && linux

package migration

import (
	"flag"
	"sync"
	"testing"
	"time"
)

var pauseZnodes = flag.Int("migration.pause", 0, "measure the pause with this many znodes of 100 bytes")

// TestWriteDowntimeDuringMigration measures the longest interval between two acknowledged writes of
// one client, during cutovers and rollbacks of three servers. The client writes every 10 ms, and
// reconnects as often.
func TestWriteDowntimeDuringMigration(t *testing.T) {
	if *pauseZnodes == 0 {
		t.Skip("set -migration.pause=1000000")
	}
	e := newEnsemble(t, strataBinary(t), serverJars(t), layout{
		voters: 3, jvm: []string{"-Xmx2g", "-XX:TieredStopAtLevel=4"},
	})
	fill(t, e, *pauseZnodes)
	conn := connect(t, e.hosts)
	session := conn.SessionID()
	var (
		mu      sync.Mutex
		last    = time.Now()
		longest time.Duration
		writer  sync.WaitGroup
	)
	t.Cleanup(func() { conn.Close(); writer.Wait() })
	writer.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(10 * time.Millisecond) {
			if _, err := conn.Set("/fill-0", nil, -1); err == nil {
				mu.Lock()
				longest, last = max(longest, time.Since(last)), time.Now()
				mu.Unlock()
			}
		}
	})
	for range *trips {
		for _, command := range []string{"cutover", "rollback"} {
			out := run(t, e.binary, e.args(e.servers[0], command)...)
			e.awaitAll(t)
			switched := time.Now()
			until(t, "the client writes again", func() bool {
				mu.Lock()
				defer mu.Unlock()
				if last.Before(switched) {
					return false
				}
				t.Logf("%s with %d znodes: the client paused for %v\n%s", command, *pauseZnodes,
					longest.Round(time.Millisecond), out)
				longest = 0
				return true
			})
		}
	}
	if conn.SessionID() != session {
		t.Error("the client lost its session")
	}
}
