package book

// maxRowAgents is the number of agents that a row names.
const maxRowAgents = 3

// agentShares tracks the agents that forwarded most of a row's requests, with the Space-Saving
// algorithm: a new agent replaces the least busy one and inherits its count. An agent that has
// forwarded more than a third of the requests is therefore always included. Its JSON is part of a
// Snapshot.
type agentShares struct {
	Top  []agentShare `json:"top"`
	More bool         `json:"more,omitempty"` // an agent was replaced
}

type agentShare struct {
	Name     string `json:"name"`
	Requests int64  `json:"n"` // an upper bound
}

func (a *agentShares) add(name string, requests int64) {
	least := 0
	for i := range a.Top {
		if a.Top[i].Name == name {
			a.Top[i].Requests += requests
			return
		}
		if a.Top[i].Requests < a.Top[least].Requests {
			least = i
		}
	}
	if len(a.Top) < maxRowAgents {
		a.Top = append(a.Top, agentShare{name, requests})
		return
	}
	a.Top[least], a.More = agentShare{name, a.Top[least].Requests + requests}, true
}

// merge adds the agents of o, and keeps the busiest.
func (a *agentShares) merge(o *agentShares) {
	if len(o.Top) == 0 {
		return
	}
	counts := a.counts()
	for _, x := range o.Top {
		counts[x.Name] += x.Requests
	}
	a.Top, a.More = a.Top[:0], a.More || o.More || len(counts) > maxRowAgents
	for _, name := range busiestFirst(counts)[:min(len(counts), maxRowAgents)] {
		a.Top = append(a.Top, agentShare{name, counts[name]})
	}
}

func (a *agentShares) counts() map[string]int64 {
	counts := make(map[string]int64, 2*maxRowAgents)
	for _, x := range a.Top {
		counts[x.Name] += x.Requests
	}
	return counts
}
