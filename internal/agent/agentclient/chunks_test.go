package agentclient

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// readChunks reads a chunk n times and returns the number of reads at each member.
func (h *testCluster) readChunks(c *Client, n int) (reads []int64) {
	h.t.Helper()
	for i := range h.reads {
		reads = append(reads, -h.reads[i].Load())
	}
	for range n {
		q := tiers.Query{Path: tiers.PiecesPath + "/a", Want: tiers.WantData}
		if v, err := c.Read(h.t.Context(), q); err != nil || string(v.Data) != "piece" {
			h.t.Errorf("Read() = %q, %v; want the chunk", v.Data, err)
		}
	}
	for i := range h.reads {
		reads[i] += h.reads[i].Load()
	}
	return reads
}

// connections returns the total numbers of connections and agents.
func (h *testCluster) connections() (connections, agents int) {
	for _, s := range h.servers {
		if s == nil {
			continue
		}
		s.EachAgent(func(tiers.Tier, int, int) { connections++ })
		agents += s.Agents()
	}
	return connections, agents
}

func TestChunksAreReadFromFollowers(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		h.leader = 1
		chunk := create(tiers.PiecesPath+"/a", tiers.Persistent)
		chunk.Data = []byte("piece")
		if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{
			create(tiers.OwnPath, tiers.Persistent), create(tiers.PiecesPath, tiers.Persistent),
			chunk,
		}}); err != nil {
			t.Fatal(err)
		}
		checkState := func(when string, connections int, reads ...[]int64) {
			t.Helper()
			synctest.Wait()
			if n, agents := h.connections(); n != connections || agents != 1 {
				t.Errorf("%s: got %d connections from %d agents, want %d from 1",
					when, n, agents, connections)
			}
			if len(reads) > 0 && reads[0][0] > 0 {
				t.Errorf("%s: reads per member = %v, want none on the leader (index 0)", when,
					reads[0])
			}
		}
		c := h.clientOf(h.addrs[:1])
		h.readChunks(c, 1) // starts the follower connection without waiting for it
		checkState("at first", 2)
		reads := h.readChunks(c, 10)
		checkState("after more reads", 2, reads)
		for i := 1; i < 3; i++ {
			if reads[i] > 0 {
				h.kill(i)
			}
		}
		h.readChunks(c, 1)
		<-time.After(time.Second)
		checkState("after the follower failed", 2, h.readChunks(c, 10))
		if _, err := c.Read(t.Context(), tiers.Query{Path: tiers.PiecesPath + "/b",
			Want: tiers.WantData}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Read() of a missing chunk = %v, want ErrNoNode", err)
		}
		<-time.After(3 * chunkIdleTimeout)
		checkState("after the idle timeout", 1)
		h.kill(1)
		h.kill(2)
		h.readChunks(c, 1)
		<-time.After(time.Second)
		if reads := h.readChunks(c, 10); reads[0] != 10 {
			t.Errorf("reads per member without followers = %v, want all 10 on the leader", reads)
		}
	})
}
