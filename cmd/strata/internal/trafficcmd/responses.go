package trafficcmd

import (
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/traffic/advice"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/traffic"
)

// limitRecord is an element of the response of GET /v1/limits, or of a limitList.
type limitRecord struct {
	traffic.Limit
	api.LimitUsage               // at the server that responded
	Cluster        *clusterUsage `json:"cluster,omitempty"` // nil in GET /v1/limits
}

// clusterUsage holds the statistics of a limit at all members.
type clusterUsage struct {
	api.ClusterLimitUsage
	// Coverage is copied from the limitList, because the command prints only its elements as JSON.
	Coverage clusterquery.Coverage `json:"coverage"`
}

// limitList is the response of GET /v1/limits/cluster.
type limitList struct {
	Limits   []limitRecord         `json:"limits"`
	Coverage clusterquery.Coverage `json:"coverage"`
}

// trialRecord is the response of GET /v1/limits/trial and /v1/limits/cluster/trial: the clients
// that a limit would throttle.
type trialRecord struct {
	Limit   traffic.Limit  `json:"limit"`
	Seconds float64        `json:"seconds"`
	Clients []memberVictim `json:"clients"`
	Dropped int64          `json:"dropped,omitempty"` // requests that arrived too fast to be evaluated
	Omitted int            `json:"omitted,omitempty"` // entries that were left out of Clients

	Coverage clusterquery.Coverage `json:"coverage"`
	Notes    []string              `json:"notes,omitempty"`
	// AgentsNote qualifies the number of clients. The command sets it, except at an agent.
	AgentsNote string `json:"agents_note,omitempty"`
}

// memberVictim describes how a rate limit would have affected one client at one member.
type memberVictim struct {
	gate.Victim
	Member string `json:"member,omitempty"`
}

// trafficReport is the response of GET /v1/traffic and /v1/traffic/cluster, or the summary of a
// packet capture.
type trafficReport struct {
	*book.Report
	At     time.Time       `json:"at,omitzero"` // zero for a packet capture
	Advice []memberFinding `json:"advice"`      // most expensive first

	Coverage clusterquery.Coverage `json:"coverage,omitzero"` // zero for a packet capture
	Notes    []string              `json:"notes,omitempty"`
	// AgentClients has the addresses that agents have reported for their clients, by session ID.
	AgentClients map[string]string `json:"agent_clients,omitempty"`
}

// memberFinding is an inefficient access pattern, and the member that has detected it, if known.
type memberFinding struct {
	advice.Finding
	Member string `json:"member,omitempty"`
}
