// Package trafficjson defines the responses of /v1/traffic and /v1/limits, which the CLI also
// prints as JSON.
package trafficjson

import (
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// Limit is an element of the response of GET /v1/limits, or of a LimitList.
type Limit struct {
	traffic.Limit
	api.LimitUsage                        // at the server that responded
	Cluster        *api.ClusterLimitUsage `json:"cluster,omitempty"` // nil in GET /v1/limits
}

// LimitList is the response of GET /v1/limits/cluster.
type LimitList struct {
	Limits   []Limit               `json:"limits"`
	Coverage clusterquery.Coverage `json:"coverage"`
}

// Trial is the response of GET /v1/limits/trial and /v1/limits/cluster/trial: the clients
// that a limit would throttle. Each member evaluates the limit separately, as it would enforce it.
type Trial struct {
	Limit   traffic.Limit `json:"limit"`
	Seconds float64       `json:"seconds"`
	Clients []gate.Victim `json:"clients"`           // most throttled first
	Dropped int64         `json:"dropped,omitempty"` // requests that arrived too fast to be evaluated
	Omitted int           `json:"omitted,omitempty"` // the least throttled entries, which were left out of Clients

	Coverage clusterquery.Coverage `json:"coverage,omitzero"` // zero in GET /v1/limits/trial
	Notes    []string              `json:"notes,omitempty"`
	// AgentsNote qualifies the number of clients. The command sets it, except at an agent.
	AgentsNote string `json:"agents_note,omitempty"`
}

// Report is the response of GET /v1/traffic and /v1/traffic/cluster, or the summary of a
// packet capture.
type Report struct {
	*book.Report
	At     time.Time        `json:"at,omitzero"` // zero for a packet capture
	Advice []advice.Finding `json:"advice"`      // most expensive first

	Coverage clusterquery.Coverage `json:"coverage,omitzero"` // zero unless it covers members
	Notes    []string              `json:"notes,omitempty"`   // describe requests that are not counted
	// AgentClients has the addresses that agents have reported for their clients, by session ID. It
	// covers the busiest sessions and those in Advice, unless they have ended.
	AgentClients map[string]string `json:"agent_clients,omitempty"`
}
