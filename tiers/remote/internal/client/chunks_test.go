package client

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// readChunks reads a chunk n times and returns the number of reads at each member.
func (h *testCluster) readChunks(c *Client, n int) (by []int64) {
	h.t.Helper()
	for i := range h.reads {
		by = append(by, -h.reads[i].Load())
	}
	for range n {
		q := tiers.Query{Path: tiers.PiecesPath + "/a", Want: tiers.WantData}
		if v, err := c.Read(h.t.Context(), q); err != nil || string(v.Data) != "piece" {
			h.t.Errorf("%q, %v", v.Data, err)
		}
	}
	for i := range h.reads {
		by[i] += h.reads[i].Load()
	}
	return by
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
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 3, memtier.Options{})
		h.leader = 1
		piece := create(tiers.PiecesPath+"/a", tiers.Persistent)
		piece.Data = []byte("piece")
		if _, err := tiers.Do(t.Context(), h.tree, tiers.Txn{Ops: []tiers.Op{
			create(tiers.OwnPath, tiers.Persistent), create(tiers.PiecesPath, tiers.Persistent),
			piece,
		}}); err != nil {
			t.Fatal(err)
		}
		wants := func(when string, connections int, by ...[]int64) {
			t.Helper()
			synctest.Wait()
			if n, agents := h.connections(); n != connections || agents != 1 {
				t.Errorf("%s: %d connections of %d agents", when, n, agents)
			}
			if len(by) > 0 && by[0][0] > 0 {
				t.Errorf("%s: members were asked for %v pieces, and the first one leads", when,
					by[0])
			}
		}
		c := h.clientOf(h.addrs[:1])
		h.readChunks(c, 1) // nobody waits for the other connection
		wants("at first", 2)
		by := h.readChunks(c, 10)
		wants("then", 2, by)
		for i := 1; i < 3; i++ {
			if by[i] > 0 {
				h.kill(i)
			}
		}
		h.readChunks(c, 1)
		<-time.After(time.Second)
		wants("without the member that had them", 2, h.readChunks(c, 10))
		if _, err := c.Read(t.Context(), tiers.Query{Path: tiers.PiecesPath + "/b",
			Want: tiers.WantData}); !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("one that is not there: %v", err)
		}
		<-time.After(3 * chunkIdleTimeout)
		wants("later", 1)
		h.kill(1)
		h.kill(2)
		h.readChunks(c, 1)
		<-time.After(time.Second)
		if by := h.readChunks(c, 10); by[0] != 10 {
			t.Errorf("of a leader that is alone: %v", by)
		}
	})
}
