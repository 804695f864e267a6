package client

import (
	"testing"

	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// Topology records of other releases, which have fewer or more fields, are accepted.
func TestAlone(t *testing.T) {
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
		More     string
	}
	c := new(Client)
	for _, x := range []struct {
		told  any
		alone bool
	}{
		{&protocol.Topology{Cut: true}, true}, {&shorter{Cluster: "a"}, false},
		{&longer{Cut: true}, true},
		{&protocol.Topology{}, false},
	} {
		b, err := wire.Marshal(x.told)
		if err == nil {
			err = c.topology.applyUpdate(b, newClusterPin(nil))
		}
		if err != nil || c.Alone() != x.alone {
			t.Errorf("after %+v it is alone: %v, %v", x.told, c.Alone(), err)
		}
	}
	near := new(feedTable)
	near.noQuorum.Store(true)
	if c.rpc.relay = near; !c.Alone() {
		t.Error("the relay's member has no majority, and the client does not know")
	}
}
