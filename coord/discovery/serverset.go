package discovery

import (
	"encoding/json"
	"strconv"
)

// memberPrefix begins the names that members of a server set have; digits follow.
const memberPrefix = "member_"

// metaShard is the name in Meta of a member's shard.
const metaShard = "shard"

// serverSet is a member of a server set: the JSON that Aurora's ServerSetImpl and Finagle's
// announcer write.
type serverSet struct {
	ServiceEndpoint     endpoint            `json:"serviceEndpoint"`
	AdditionalEndpoints map[string]endpoint `json:"additionalEndpoints"`
	Status              string              `json:"status"`
	Shard               *int                `json:"shard,omitempty"`
	Metadata            map[string]string   `json:"metadata,omitempty"`
	// Vector is in the znodes beside the members where Finagle keeps weights. They are no members.
	Vector json.RawMessage `json:"vector,omitempty"`
}

type endpoint struct {
	Host string `json:"host"`
	Port int    `json:"port"`
}

// memberStates are the words of a member's status. Finagle only calls those that are ALIVE.
var memberStates = map[string]State{
	"": Passing, "ALIVE": Passing, "WARNING": Warning, "STARTING": Starting, "STOPPING": Draining,
	"STOPPED": Critical, "DEAD": Critical, "UNKNOWN": Warning,
}

// memberStatus is the word for a state.
func memberStatus(s State) string {
	switch s {
	case Passing, Warning: // Finagle would not call one that is WARNING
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

// tell sets what s says of i. Ports of another host are left out.
func (s *serverSet) tell(i *Instance) {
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
		i.note(metaShard, strconv.Itoa(*s.Shard))
	}
	state, known := memberStates[s.Status]
	if !known {
		state = Warning
	}
	i.State = state
	i.heed()
}
