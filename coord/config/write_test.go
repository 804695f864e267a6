package config_test

import (
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestSetCreatesZnodeAndUpdatesAllValues(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		a, b := bind(t, n), bind(t, n)
		defer a.Close()
		defer b.Close()
		for i := range 3 {
			name := "v" + strconv.Itoa(i)
			if err := a.Set(t.Context(), features{Checkout: name}); err != nil {
				t.Fatal(err)
			}
			wantValue(t, a, name, nil)
			synctest.Wait()
			wantValue(t, b, name, nil)
			<-a.Changed()
			<-b.Changed()
		}
	})
}

func TestSetRejectsValueThatCodecCannotDecode(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v, err := config.Bind[int](t.Context(), n.node(), path, asymmetricCodec{})
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		if err := v.Set(t.Context(), 7); err == nil {
			t.Error("Set of an undecodable value succeeded, want an error")
		}
		if _, err := n.Read(t.Context(), tiers.Query{Path: path}); !errors.Is(err,
			tiers.ErrNoNode) {
			t.Errorf("Read after the rejected Set = %v, want ErrNoNode", err)
		}
	})
}

// asymmetricCodec cannot decode its own output.
type asymmetricCodec struct{}

func (asymmetricCodec) Encode(v any) ([]byte, error)       { return fmt.Appendf(nil, "%v!", v), nil }
func (asymmetricCodec) Decode(data []byte, into any) error { return config.JSON.Decode(data, into) }

func TestUpdateRetriesConflictsAndReturnsErrors(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		v := bind(t, n, config.WithDefault(features{Limit: 100, Regions: []string{"eu"}}))
		defer v.Close()
		add := func(region string) error {
			return v.Update(t.Context(), func(f *features) error {
				f.Regions = append(f.Regions, region)
				return nil
			})
		}
		for _, region := range []string{"us", "ap"} {
			if err := add(region); err != nil {
				t.Fatal(err)
			}
		}
		if got := v.Load(); got.Limit != 100 || fmt.Sprint(got.Regions) != "[eu us ap]" {
			t.Errorf("value = %+v, want limit 100 and regions [eu us ap]", got)
		}
		// Another client writes between Update's read and its write.
		calls := 0
		err := v.Update(t.Context(), func(f *features) error {
			calls++
			if calls == 1 {
				n.write(t, `{"checkout":"theirs"}`)
			}
			f.Limit = 7
			return nil
		})
		if got := v.Load(); err != nil || calls != 2 || got.Checkout != "theirs" || got.Limit != 7 {
			t.Errorf("after %d calls, value = %+v, %v, want both changes after 2 calls",
				calls, got, err)
		}
		no := errors.New("no")
		if err := v.Update(t.Context(), func(*features) error { return no }); !errors.Is(err, no) {
			t.Errorf("Update = %v, want the function's error", err)
		}
		n.write(t, `{"checkout":`)
		var bad *config.DecodeError
		if err := add("sa"); !errors.As(err, &bad) {
			t.Errorf("Update of an invalid document = %v, want a DecodeError", err)
		}
	})
}

func TestUpdateFailsOnTierWithoutConditionalWrites(t *testing.T) {
	t.Parallel()
	tier := memtier.New(memtier.Options{Contract: tiers.Contract{Tier: "eventual",
		Ephemeral: true, MinorityWritable: true}})
	defer tier.Close()
	v, err := config.Bind[int](t.Context(), reader{tier}, path, config.JSON)
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	err = v.Update(t.Context(), func(n *int) error { *n++; return nil })
	if !errors.Is(err, tiers.ErrContract) {
		t.Errorf("Update = %v, want ErrContract", err)
	}
}

func TestUpdateRetriesIfZnodeIsRecreatedConcurrently(t *testing.T) {
	withNode(t, func(t *testing.T, n node) {
		n.write(t, `{"checkout":"old"}`)
		v := bind(t, n)
		defer v.Close()
		calls := 0
		err := v.Update(t.Context(), func(f *features) error {
			calls++
			if calls == 1 {
				n.remove(t)
				n.write(t, `{"checkout":"new"}`) // has version 0 again
			}
			f.Limit = 7
			return nil
		})
		if got := v.Load(); err != nil || got.Checkout != "new" || got.Limit != 7 {
			t.Errorf("Update = %v, with the value %+v; want an update of the new znode", err, got)
		}
	})
}

func TestUpdateWithoutChangeRefreshesLoad(t *testing.T) {
	withHistory(t, func(t *testing.T, op operator, app *hookedTier) {
		op.put("/b", "1")
		v := bindInt(t, reader{laggingTier{app}}, "/b")
		op.put("/b", "2")
		if err := v.Update(t.Context(), func(n *int) error { *n = 2; return nil }); err != nil {
			t.Fatal(err)
		}
		if got := v.Load(); got != 2 {
			t.Errorf("Load after Update = %d, want 2", got)
		}
	})
}
