package zkcompat

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestRedactClientAddressesHidesMembersFromClients(t *testing.T) {
	v := redactClientAddresses(tiers.View{
		Data: []byte("server.1=a:1:2:participant;b:3\nserver.2=c:1:2:observer\nversion=5"),
		Stat: tiers.Stat{DataLength: 66, Version: 1},
	})
	const want = "server.1=a:1:2:participant\nserver.2=c:1:2:observer\nversion=5"
	if string(v.Data) != want || int(v.Stat.DataLength) != len(want) || v.Stat.Version != 1 {
		t.Errorf("data = %q, stat = %+v, want %q with its length and the same version",
			v.Data, v.Stat, want)
	}
	if v := redactClientAddresses(tiers.View{}); v.Data != nil {
		t.Errorf("redacted null data = %q, want nil", v.Data)
	}
}

func TestRedactionKeepsEmptyDataDistinctFromNull(t *testing.T) {
	if v := redactClientAddresses(tiers.View{Data: []byte{}}); v.Data == nil {
		t.Error("data = nil, want an empty value")
	}
}
