package api

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// maxListedHolders limits the length of RestorePlan.Holders.
const maxListedHolders = 1000

// RestorePlan is the response of GET /v1/restore.
type RestorePlan struct {
	Count   int             `json:"count"`   // the number of sessions that a restore would wait for
	Holders []RestoreHolder `json:"holders"` // those with the longest timeouts, longest first
}

// RestoreHolder is a session that owns an ephemeral znode on a strong or readonly route.
type RestoreHolder struct {
	Session   string `json:"session"`
	TimeoutMS int64  `json:"timeout_ms"`
}

// NewRestorePlan returns the plan for the lock holders with the given session timeouts.
func NewRestorePlan(timeouts map[tiers.SessionID]time.Duration) RestorePlan {
	ids := slices.SortedFunc(maps.Keys(timeouts), func(a, b tiers.SessionID) int {
		return cmp.Or(cmp.Compare(timeouts[b], timeouts[a]), cmp.Compare(a, b))
	})
	plan := RestorePlan{Count: len(ids), Holders: []RestoreHolder{}}
	for _, id := range ids[:min(len(ids), maxListedHolders)] {
		plan.Holders = append(plan.Holders, RestoreHolder{id.String(), timeouts[id].Milliseconds()})
	}
	return plan
}
