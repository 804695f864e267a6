package client

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Adding the route of tiers.OwnPath keeps the connection. Other route changes close it.
func TestRouteChangesReconnectExceptForOwnPath(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.kill(0)
		var changed atomic.Pointer[chan struct{}]
		change := func(prefixes ...string) {
			h.prefixes.Store(&prefixes)
			next := make(chan struct{})
			if old := changed.Swap(&next); old != nil {
				close(*old)
			}
		}
		change()
		h.rerouted = func() <-chan struct{} { return *changed.Load() }
		h.start(0)
		c := h.client()
		for _, step := range []struct {
			prefixes   []string
			reconnects int64
		}{
			{[]string{tiers.OwnPath}, 0},
			{nil, 0},
			{[]string{tiers.OwnPath, "/a"}, 1},
			{[]string{"/a"}, 1},
			{[]string{"/a", "/b"}, 2},
		} {
			change(step.prefixes...)
			<-time.After(time.Second)
			got, want := c.Prefixes(), append([]string{"/"}, step.prefixes...)
			slices.Sort(got)
			slices.Sort(want)
			if n := c.Stats().Reconnects; !slices.Equal(got, want) || n != step.reconnects ||
				c.Member() == "" {
				t.Errorf("Prefixes() = %v, want %v; reconnects = %d, want %d", got, want, n,
					step.reconnects)
			}
		}
	})
}
