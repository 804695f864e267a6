package agentserver

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/internal/sys/align"
)

func (s *Server) topology() (w protocol.Topology) {
	if s.cfg.Members != nil {
		w.Members = s.cfg.Members()
	}
	if s.cfg.Cluster != nil {
		w.Cluster = s.cfg.Cluster()
	}
	if s.cfg.Quarantined != nil {
		w.Quarantined = s.cfg.Quarantined()
	}
	if supply, ok := s.cfg.Sessions.(sessioninfo.IDSupply); ok {
		w.NoSessionIDs = supply.OutOfIDs()
	}
	w.Cut = s.cfg.Alone != nil && s.cfg.Alone()
	return w
}

// topologyInterval is how often the server polls for topology changes.
const topologyInterval = 2 * time.Second

// broadcastTopology notifies all agents whenever the topology changes, until Close.
func (s *Server) broadcastTopology(last protocol.Topology) {
	tick := align.NewTicker(topologyInterval)
	defer tick.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-tick.C:
		}
		now := s.topology()
		if now.Cluster == last.Cluster && now.Cut == last.Cut &&
			now.NoSessionIDs == last.NoSessionIDs && slices.Equal(now.Members, last.Members) &&
			slices.Equal(now.Quarantined, last.Quarantined) {
			continue
		}
		last = now
		s.broadcast(protocol.Message{Kind: protocol.KindTopology, Size: 32 * len(now.Members),
			Body: protocol.Values(&now)})
	}
}
