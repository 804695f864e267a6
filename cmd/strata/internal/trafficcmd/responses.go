package trafficcmd

import (
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/traffic/advice"
	"github.com/strata-coord/strata/traffic/book"
	"github.com/strata-coord/strata/traffic/gate"
)

// limitRecord is an element of the response of GET /v1/limits.
type limitRecord struct {
	gate.Limit
	api.LimitUsage
}

// trialRecord is the response of GET /v1/limits/trial: the clients that a limit would throttle.
type trialRecord struct {
	Limit   gate.Limit    `json:"limit"`
	Seconds float64       `json:"seconds"`
	Clients []gate.Victim `json:"clients"`
	Dropped int64         `json:"dropped,omitempty"` // requests that arrived too fast to be evaluated
}

// trafficReport is the response of GET /v1/traffic, or the summary of a packet capture.
type trafficReport struct {
	*book.Report
	At     time.Time        `json:"at,omitzero"` // zero for a packet capture
	Advice []advice.Finding `json:"advice"`      // most expensive first
}
