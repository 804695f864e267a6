package server

import (
	"context"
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

// constantTier returns the same data for every path.
type constantTier struct {
	tiers.Tier
	data string
}

func (c constantTier) Read(_ context.Context, q tiers.Query) (v tiers.View, err error) {
	v.Parts, err = q.ReadParts(func(tiers.Query) (tiers.View, error) {
		return tiers.View{Data: []byte(c.data)}, nil
	})
	return v, err
}

func (c constantTier) Follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending,
) *tiers.Pending {
	return tiers.FollowAnswered(ctx, c, q, after)
}

func TestAgentRedactsConfigInParts(t *testing.T) {
	const redacted = "server.1=a:1:2:participant"
	const whole = redacted + ";b:3"
	guard := offlineGuardTier{Tier: constantTier{data: whole}}
	q := tiers.Query{Path: "/a", Want: tiers.WantParts, Parts: []tiers.Part{
		{Path: "/a", Want: tiers.WantData}, {Path: configPath, Want: tiers.WantData},
	}}
	read, err := guard.Read(t.Context(), q)
	if err != nil {
		t.Fatal(err)
	}
	followed, err := guard.Follow(t.Context(), q, nil).Wait(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range []tiers.View{read, followed.View} {
		if a, b := v.Parts[0].View.Data, v.Parts[1].View.Data; string(a) != whole ||
			string(b) != redacted {
			t.Errorf("parts = %q, %q; want %q, %q", a, b, whole, redacted)
		}
	}
}
