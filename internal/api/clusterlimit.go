package api

import (
	"github.com/strata-coord/strata/internal/clusterquery"
)

// ClusterLimitUsage holds the throttling statistics of a limit at all members that responded. The
// numbers of requests and their delays are sums. HasWatches and HasSessions are the highest values
// at one member, because each member enforces the limit separately. Latest is that of the member
// that has throttled the most requests.
type ClusterLimitUsage struct {
	LimitUsage
	Members []MemberLimitUsage `json:"members"` // most throttled requests first
	// Coverage is set by the CLI, which prints only the elements of a list as JSON.
	Coverage clusterquery.Coverage `json:"coverage,omitzero"`
}

// MemberLimitUsage holds the throttling statistics of a limit at one member.
type MemberLimitUsage struct {
	Member string `json:"member,omitempty"` // empty for an agent
	LimitUsage
}
