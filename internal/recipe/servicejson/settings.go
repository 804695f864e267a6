package servicejson

import (
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// The values of Settings.Policy.
const (
	PolicyFailOpen   = "fail-open"
	PolicyFailClosed = "fail-closed"
)

// Settings is the JSON form of [discovery.Settings].
type Settings struct {
	Service string  `json:"service"`
	Policy  string  `json:"policy"` // "fail-open" or "fail-closed"
	Drains  []Drain `json:"drains"`
}

// Drain is the JSON form of [discovery.Drain].
type Drain struct {
	ID     string    `json:"id"`
	Since  time.Time `json:"since"`
	By     string    `json:"by,omitempty"`
	Why    string    `json:"why,omitempty"`
	Forced bool      `json:"forced,omitempty"`
}

// NewSettings converts the settings of the named service to their JSON form.
func NewSettings(service string, s discovery.Settings) Settings {
	out := Settings{Service: service, Policy: PolicyFailOpen, Drains: make([]Drain, len(s.Drains))}
	if s.FailClosed {
		out.Policy = PolicyFailClosed
	}
	for i, d := range s.Drains {
		out.Drains[i] = Drain(d)
	}
	return out
}
