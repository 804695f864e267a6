package api

import (
	"fmt"
	"net/netip"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// TrafficFilter selects requests. Empty fields match everything. Call Check before use.
type TrafficFilter struct {
	Path, Client, Op, Tag, Identity string
	Slower                          time.Duration

	clients netip.Prefix // parsed from Client
}

// Check validates and parses the fields.
func (f *TrafficFilter) Check() (err error) {
	if f.Path != "" && !tiers.ValidPath(f.Path) {
		return fmt.Errorf("--path %q: want a path like /config", f.Path)
	}
	if f.Client == "" {
		return nil
	}
	if !strings.Contains(f.Client, "/") {
		var a netip.Addr
		if a, err = netip.ParseAddr(f.Client); err == nil {
			f.clients = netip.PrefixFrom(a, a.BitLen())
		}
	} else {
		f.clients, err = netip.ParsePrefix(f.Client)
	}
	if err != nil {
		return fmt.Errorf("--client %q: want an address like 10.0.0.5, or 10.0.0.0/24", f.Client)
	}
	return nil
}

func (f *TrafficFilter) Wants(r *traffic.Request) bool {
	return f.below(r.Path) && f.from(r.Client) && (f.Op == "" || strings.EqualFold(f.Op, r.Op)) &&
		(f.Tag == "" || f.Tag == r.Tag) && (f.Identity == "" || f.Identity == r.Identity) &&
		(f.Slower == 0 || r.Took >= f.Slower)
}

// WantsEvent reports whether the watch event e matches the filter. A filter on a field that only
// requests have matches no event.
func (f *TrafficFilter) WantsEvent(e *traffic.Event) bool {
	return f.below(e.Path) && f.from(e.Client) && f.Op == "" && f.Slower == 0 && f.Tag == "" &&
		f.Identity == ""
}

func (f *TrafficFilter) WantsLeft(l *traffic.Left) bool {
	return f.from(l.Client) && (f.Tag == "" || f.Tag == l.Tag) && f.Identity == ""
}

func (f *TrafficFilter) below(path string) bool {
	return f.Path == "" || f.Path == "/" || tiers.AtOrBelow(path, f.Path)
}

func (f *TrafficFilter) from(client netip.AddrPort) bool {
	return f.Client == "" || f.clients.Contains(client.Addr())
}
