package remote

import (
	"testing"

	"github.com/strata-coord/strata/internal/wire"
)

// A client knows whether its member has a majority from members that say so, and takes nothing to
// be said by those of another release.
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
		More     string
	}
	c := new(Client)
	for _, x := range []struct {
		told  any
		alone bool
	}{
		{&whereabouts{Cut: true}, true}, {&shorter{Cluster: "a"}, false}, {&longer{Cut: true}, true},
		{&whereabouts{}, false},
	} {
		b, err := wire.Marshal(x.told)
		if err == nil {
			err = c.where.hear(b, newClusterPin(nil))
		}
		if err != nil || c.Alone() != x.alone {
			t.Errorf("after %+v it is alone: %v, %v", x.told, c.Alone(), err)
		}
	}
	near := new(feeds)
	near.cut.Store(true)
	if c.way.near = near; !c.Alone() {
		t.Error("the relay's member has no majority, and the client does not know")
	}
}
