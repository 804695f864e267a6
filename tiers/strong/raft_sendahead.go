package strong

import (
	"slices"

	"github.com/hashicorp/raft"
)

// sendAhead sends the followers the entries that the leader is about to store, so that all disks
// write concurrently. It runs on Raft's main loop.
//
// The transport does that through its pipelines, but Raft opens those only after a follower has
// acknowledged a request. On slow disks, the first entries of a term therefore travel in separate
// requests. See Transport.SendAhead for why configurations are excluded.
func sendAhead(t *Tier, xs []*raft.Log) {
	t.transport.SendAhead(xs)
	unsuitable := func(x *raft.Log) bool {
		return x.Type == raft.LogConfiguration || len(x.Data) >= largeBatch
	}
	if t.lead.startedTerm.Load() == xs[0].Term || !t.diskBound() ||
		slices.ContainsFunc(xs, unsuitable) {
		return
	}
	previous := xs[0].Index - 1
	previousTerm, ok := t.rpcFilter.termOf(previous)
	if !ok {
		return
	}
	self := raft.ServerID(t.cfg.Name)
	req := &raft.AppendEntriesRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(self),
		Addr: t.transport.EncodePeer(self, raft.ServerAddress(t.cfg.Advertise)),
		Term: xs[0].Term, PrevLogEntry: previous, PrevLogTerm: previousTerm, Entries: xs,
	}
	for _, s := range t.configuration().Servers {
		if s.ID != self && s.Suffrage == raft.Voter {
			t.work.Go(func() { t.transport.SendOnce(s, req) })
		}
	}
}
