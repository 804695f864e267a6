package simhook

import (
	"context"
	"net"
	"net/netip"
	"reflect"

	"github.com/strata-coord/strata/tiers"
)

// Host is the network interface of a simulated machine.
type Host struct {
	IP   netip.Addr
	Dial func(ctx context.Context, addr string) (net.Conn, error)
}

// HostTier is a tier that the [Interceptor] of a simulated machine has wrapped.
type HostTier interface {
	SimulatedHost() *Host
}

// HostOf returns the simulated machine whose [Interceptor] has wrapped t, or nil if there is none.
//
// Recipes receive only a tier, which the node and the application may have wrapped again, as with
// tiers.As. HostOf looks through every wrapper that embeds a tiers.Tier, so that no wrapper has to
// know about simulations.
func HostOf(t tiers.Tier) *Host {
	for t != nil {
		if simulated, ok := t.(HostTier); ok {
			return simulated.SimulatedHost()
		}
		wrapper := reflect.Indirect(reflect.ValueOf(t))
		if wrapper.Kind() != reflect.Struct {
			break
		}
		field, ok := wrapper.Type().FieldByName("Tier")
		if !ok || !field.Anonymous {
			break
		}
		inner, err := wrapper.FieldByIndexErr(field.Index)
		if err != nil {
			break
		}
		t, _ = inner.Interface().(tiers.Tier)
	}
	return nil
}
