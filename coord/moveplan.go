package coord

import (
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/strongops"
)

// MovePlan describes the znodes that a route change moves to another tier. See
// [RouteChange.Move].
type MovePlan struct {
	Znodes     int `json:"znodes"`
	Ephemerals int `json:"ephemerals"` // how many of the znodes are ephemeral
	Sessions   int `json:"sessions"`   // the number of sessions that own them
	Bytes      int `json:"bytes"`      // the size of the znodes' paths, data and ACLs
	// Discarded is the number of znodes that an earlier route change left hidden at these paths in
	// the destination. They are an obstacle unless [RouteChange.DiscardHidden] is set.
	Discarded int `json:"discarded"`
	// Obstacles lists the reasons why the znodes cannot be moved to their new tier. Only a dry
	// run returns any; a real change fails instead.
	Obstacles []string `json:"obstacles"`
	// Clients lists the clients that relied on the strong tier at these paths in the last hour. It
	// is based on the sampled traffic statistics of all members that run in a server.Server, so it
	// may be incomplete. It is empty for a move from the eventual tier.
	Clients []AffectedClient `json:"clients"`
	// Gaps gives the reasons why Clients may be incomplete, such as members that keep no traffic
	// statistics.
	Gaps []string `json:"gaps"`
	// DisabledRules lists the prefixes of the validation rules that stop applying to the moved
	// paths, because the eventual tier enforces none. The rules still apply to their other paths.
	DisabledRules []string `json:"disabled_rules,omitempty"`
}

// AffectedClient describes a client that may break if its paths move to the eventual tier. It
// counts the client's requests of one kind that this tier rejects or, for sequential creates, does
// not order across members.
type AffectedClient struct {
	Client   string `json:"client,omitempty"` // the IP address of the client or of its agent
	Identity string `json:"identity,omitempty"`
	Tag      string `json:"tag,omitempty"`
	// Operation is, for example, "multi", "conditional setData" or "sequential create".
	Operation string `json:"operation"`
	// Path is the closest common ancestor of the paths that the client requested. If it lies above
	// the prefix being moved, the requests may have been for paths that do not move.
	Path     string    `json:"path"`
	Requests int64     `json:"requests"` // estimated from a sample
	Last     time.Time `json:"last"`     // the time of the last recorded request
}

func publicMovePlan(p *routing.MovePlan) *MovePlan {
	if p == nil {
		return nil
	}
	return &MovePlan{
		Znodes: p.Znodes, Ephemerals: p.Ephemerals, Sessions: p.Sessions, Bytes: p.Bytes,
		Discarded: p.Discarded, Obstacles: p.Obstacles, Gaps: p.Gaps, DisabledRules: p.DisabledRules,
		Clients: convertAll(p.Clients,
			func(u strongops.Use) AffectedClient { return AffectedClient(u) }),
	}
}

// strongOps returns this member's statistics on requests that need the strong tier, or nil if the
// member does not run in a server.Server.
func strongOps(c *Config) *strongops.Recorder {
	r, _ := c.Traffic.(*strongops.Recorder)
	return r
}
