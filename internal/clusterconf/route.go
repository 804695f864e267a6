// Package clusterconf declares the settings that all members of a cluster share: the routes with
// their syntax, and the form in which the settings are stored. Package coord/internal/routing
// validates and applies them.
package clusterconf

import (
	"fmt"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// The built-in tiers.
const (
	TierStrong   = "strong"
	TierReadonly = "readonly"
	TierEventual = "eventual"
)

const (
	// MaxHistory is the greatest number of previous versions that a route can keep per znode.
	MaxHistory = 10_000
	// MinChanges and MaxChanges limit the size of a route's change log, in bytes. The minimum
	// catches a size that lacks its unit.
	MinChanges, MaxChanges = 1 << 10, 16 << 30

	// The number and the age of the previous znode versions that the default routes for
	// configuration keep.
	defaultHistory    = 100
	defaultHistoryAge = 90 * day
	day               = 24 * time.Hour
)

// Route assigns a path prefix to a tier. Its alias coord.Route documents the fields. Members
// exchange it as JSON, so the field names are part of the wire format.
type Route struct {
	Prefix       string
	Tier         string
	MaxStaleness time.Duration
	History      int
	HistoryAge   time.Duration
	AllowLocks   bool  `json:",omitempty"`
	Changes      int64 `json:",omitempty"`
}

// String formats the route in the syntax of the --route flag.
func (r Route) String() string {
	text := r.Prefix + "=" + r.Tier
	if r.MaxStaleness > 0 {
		text += fmt.Sprintf(",max-staleness=%v", r.MaxStaleness)
	}
	if r.History > 0 {
		text += fmt.Sprintf(",history=%d", r.History)
	}
	switch {
	case r.HistoryAge > 0 && r.HistoryAge%day == 0:
		text += fmt.Sprintf(",history-age=%dd", r.HistoryAge/day)
	case r.HistoryAge > 0:
		text += fmt.Sprintf(",history-age=%v", r.HistoryAge)
	}
	if r.AllowLocks {
		text += ",allow-locks"
	}
	if r.Changes > 0 {
		text += ",changes=" + FormatSize(r.Changes)
	}
	return text
}

// FormatSize formats a positive number of bytes exactly, in the largest possible binary unit.
func FormatSize(bytes int64) string {
	unit := ""
	for _, larger := range []string{"KiB", "MiB", "GiB"} {
		if bytes%1024 != 0 {
			break
		}
		bytes, unit = bytes/1024, larger
	}
	return fmt.Sprintf("%d%s", bytes, unit)
}

// Defaults returns the routes of a cluster for which none are configured.
func Defaults() []Route {
	return []Route{
		{Prefix: "/", Tier: TierStrong},
		{Prefix: "/locks", Tier: TierStrong},
		{Prefix: "/services", Tier: TierEventual},
		configRoute("/config"),
		configRoute("/configs"),
	}
}

func configRoute(prefix string) Route {
	return Route{Prefix: prefix, Tier: TierReadonly,
		History: defaultHistory, HistoryAge: defaultHistoryAge}
}

// IsReplicated reports whether the named tier stores its znodes in the replicated tree.
func IsReplicated(tier string) bool { return tier == TierStrong || tier == TierReadonly }

// Unreplicated returns the prefixes of the routes whose znodes are outside the replicated tree.
func Unreplicated(routes []Route) (prefixes []string) {
	for _, r := range routes {
		if !IsReplicated(r.Tier) {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	return prefixes
}

// Nested returns the prefixes of the routes below prefix, in the order of routes.
func Nested(routes []Route, prefix string) (prefixes []string) {
	for _, r := range routes {
		if r.Prefix != prefix && tiers.AtOrBelow(r.Prefix, prefix) {
			prefixes = append(prefixes, r.Prefix)
		}
	}
	return prefixes
}

// Lookup returns the route with the longest prefix that covers path. The routes must include one
// for "/".
func Lookup(routes []Route, path string) (best Route) {
	for _, r := range routes {
		if len(r.Prefix) > len(best.Prefix) && (r.Prefix == "/" || tiers.AtOrBelow(path, r.Prefix)) {
			best = r
		}
	}
	return best
}
