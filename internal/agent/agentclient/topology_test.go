package agentclient

import (
	"testing"

	"github.com/strata-coord/strata/internal/agent/protocol"
	"github.com/strata-coord/strata/internal/wire"
)

// Topology records of other releases, which have fewer or more fields, are accepted.
func TestQuorumLossIsDecodedFromAnyTopologyVersion(t *testing.T) {
	type shorter struct {
		_msgpack struct{} `msgpack:",as_array"`
		Members  []string
		Cluster  string
	}
	type longer struct {
		_msgpack struct{} `msgpack:",as_array"`
		Members  []string
		Cluster  string
		Cut      bool
		Names    []string
		NoIDs    bool
		More     string
	}
	c := new(Client)
	for _, x := range []struct {
		record any
		alone  bool
	}{
		{&protocol.Topology{Cut: true}, true}, {&shorter{Cluster: "a"}, false},
		{&longer{Cut: true}, true},
		{&protocol.Topology{}, false},
	} {
		b, err := wire.Marshal(x.record)
		if err == nil {
			err = c.topology.applyUpdate(b, newClusterPin(nil))
		}
		if err != nil || c.Alone() != x.alone {
			t.Errorf("after %+v: Alone() = %v, %v; want %v", x.record, c.Alone(), err, x.alone)
		}
	}
	relay := new(feedTable)
	relay.noQuorum.Store(true)
	if c.rpc.relay = relay; !c.Alone() {
		t.Error("Alone() = false although the relay's member has no quorum")
	}
}
