package remote

import (
	"reflect"
	"testing"

	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// The compiler checks the conversions of Config, Agent and Stats, but not that of Host.
func TestEveryHostFieldReachesTheServer(t *testing.T) {
	tree := memtier.New(memtier.Options{})
	defer tree.Close()
	full := Host{
		Member: "m1", Tier: tree, Sessions: new(memtier.Sessions), Feeder: tree, FeedsOnly: true,
		Most: 1, MaxTxn: 2,
	}
	for field := range reflect.TypeFor[Host]().Fields() {
		value := reflect.ValueOf(full).FieldByIndex(field.Index)
		switch field.Type.Kind() {
		case reflect.Func:
			value = reflect.MakeFunc(field.Type, nil)
		case reflect.Pointer:
			value = reflect.New(field.Type.Elem())
		}
		var h Host
		converted := func() reflect.Value {
			return reflect.ValueOf(h.config()).FieldByName(field.Name)
		}
		if field.Name != "Who" && !converted().IsZero() {
			t.Errorf("%s is set although Host leaves it unset", field.Name)
		}
		reflect.ValueOf(&h).Elem().FieldByIndex(field.Index).Set(value)
		if converted().IsZero() {
			t.Errorf("%s is not passed to the server", field.Name)
		}
	}
}
