package discovery

import (
	"encoding/json"
	"strconv"
)

// memberPrefix is the prefix of a ServerSet member's znode name. It is followed by digits.
const memberPrefix = "member_"

// metaShard is the Meta key for a ServerSet member's shard number.
const metaShard = "shard"

// serverSet is the JSON form of a ServerSet member, as written by Aurora's ServerSetImpl and
// Finagle's announcer.
type serverSet struct {
	ServiceEndpoint     endpoint            `json:"serviceEndpoint"`
	AdditionalEndpoints map[string]endpoint `json:"additionalEndpoints"`
	Status              string              `json:"status"`
	Shard               *int                `json:"shard,omitempty"`
	Metadata            map[string]string   `json:"metadata,omitempty"`
	// Vector is present only in the znodes in which Finagle stores weights. They are siblings of
	// the instances' znodes, but are not instances.
	Vector json.RawMessage `json:"vector,omitempty"`
}

type endpoint struct {
	Host string `json:"host"`
	Port int    `json:"port"`
}

// memberStates maps ServerSet statuses to states. Finagle sends requests only to ALIVE members.
var memberStates = map[string]State{
	"": Passing, "ALIVE": Passing, "WARNING": Warning, "STARTING": Starting, "STOPPING": Draining,
	"STOPPED": Critical, "DEAD": Critical, "UNKNOWN": Warning,
}

// memberStatus returns the ServerSet status for a state.
func memberStatus(s State) string {
	switch s {
	case Passing, Warning: // Finagle would send no requests to a WARNING member
		return "ALIVE"
	case Starting:
		return "STARTING"
	case Draining:
		return "STOPPING"
	}
	return "DEAD"
}

func serverSetOf(i *Instance, host string, port int) *serverSet {
	s := &serverSet{
		ServiceEndpoint: endpoint{host, port}, AdditionalEndpoints: make(map[string]endpoint),
		Status: memberStatus(i.State),
	}
	for name, n := range i.Ports {
		s.AdditionalEndpoints[name] = endpoint{host, n}
	}
	for name, value := range i.Meta {
		if shard, err := strconv.Atoi(value); name == metaShard && err == nil {
			s.Shard = &shard
			continue
		}
		if s.Metadata == nil {
			s.Metadata = make(map[string]string)
		}
		s.Metadata[name] = value
	}
	return s
}

// applyTo copies the fields of a ServerSet member to i. It ignores endpoints on other hosts.
func (s *serverSet) applyTo(i *Instance) {
	if !i.setEndpoint(s.ServiceEndpoint.Host, s.ServiceEndpoint.Port) {
		return
	}
	i.Form, i.Meta = FormServerSet, s.Metadata
	for name, e := range s.AdditionalEndpoints {
		if e.Host == s.ServiceEndpoint.Host && validPort(e.Port) {
			i.setPort(name, e.Port)
		}
	}
	if s.Shard != nil {
		i.setMeta(metaShard, strconv.Itoa(*s.Shard))
	}
	state, known := memberStates[s.Status]
	if !known {
		state = Warning
	}
	i.State = state
	i.loadMetaFields()
}
