package gate

import (
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/traffic"
)

// Trial is a dry run of a limit. It evaluates requests that were served without the limit and
// reports which clients it would have throttled. It is not safe for concurrent use.
type Trial struct {
	meter    *meter
	inFlight []time.Time // when the admitted requests complete, earliest first
	all      map[Asker]*Victim
}

// maxTrialClients limits the number of clients that a Trial tracks.
const maxTrialClients = 10_000

// Asker identifies a client in the results of a rate limit's dry run; see [Trial].
type Asker struct {
	Client   string `json:"client"` // the client's IP address
	Session  string `json:"session,omitempty"`
	Identity string `json:"identity,omitempty"`
	Tag      string `json:"tag,omitempty"`
	Agent    string `json:"agent,omitempty"` // see traffic.Request.Agent
}

// Victim describes how a rate limit would have affected one client, as found by a dry run; see
// [Trial].
type Victim struct {
	Asker
	Requests int64 `json:"requests"`
	Held     int64 `json:"held"` // requests that would have been throttled
	// Member is the member that has evaluated the requests. Only a report of all members sets it.
	Member string `json:"member,omitempty"`
}

// Trial starts a dry run of the rate limit l, which need not be in force. It returns an error if l
// is invalid.
func (g *Gate) Trial(l traffic.Limit) (*Trial, error) {
	if err := Complete(&l); err != nil {
		return nil, err
	}
	return &Trial{meter: g.newMeter(&l), all: make(map[Asker]*Victim)}, nil
}

// Add evaluates whether the limit would have throttled a request that was served without it.
func (t *Trial) Add(x *traffic.Request) {
	op, _ := jute.OpcodeOf(x.Op)
	client := Client{Address: x.Client.Addr(), Session: x.Session, Tag: x.Tag,
		Identities: []string{x.Identity}}
	r := Request{Op: op, Path: x.Path, Bytes: x.In, Arms: x.Watch, Multi: x.Multi}
	isConnect := x.Op == traffic.OpConnect
	if isConnect {
		r.Op = jute.OpCreateSession
	}
	if !isConnect && !Limited(op) || !t.meter.clients(&client) || !t.meter.appliesTo(&r, x.At) {
		return
	}
	key := Asker{Client: client.Address.String(), Identity: clip.Text(x.Identity),
		Tag: clip.Text(x.Tag), Agent: x.Agent}
	if x.Session != 0 && !isConnect { // group a client's new sessions into one row
		key.Session = sessionName(x.Session)
	}
	v := t.all[key]
	if v == nil {
		if len(t.all) >= maxTrialClients {
			return
		}
		v = &Victim{Asker: key}
		t.all[key] = v
	}
	v.Requests++
	if t.wouldThrottle(x) {
		v.Held++
	}
}

// wouldThrottle reports whether the limit would have delayed a request. Such a request consumes no
// capacity, because with the limit it would have run later.
func (t *Trial) wouldThrottle(x *traffic.Request) bool {
	m := t.meter
	if x.Op == traffic.OpConnect {
		return !m.sessions.reserve()
	}
	for len(t.inFlight) > 0 && !t.inFlight[0].After(x.At) {
		t.inFlight = t.inFlight[1:]
	}
	if n := m.limit.Concurrent; n > 0 && len(t.inFlight) >= n ||
		m.bytes != nil && m.bytes.TokensAt(x.At) < 0 ||
		m.rate != nil && !m.rate.AllowN(x.At, 1) ||
		m.watches != nil && x.Watch && !m.watches.reserve() {
		return true
	}
	if m.bytes != nil {
		charge(m.bytes, x.At, x.In+x.Out)
	}
	if m.limit.Concurrent > 0 && x.Took > 0 {
		end := x.At.Add(x.Took)
		i, _ := slices.BinarySearchFunc(t.inFlight, end, time.Time.Compare)
		t.inFlight = slices.Insert(t.inFlight, i, end)
	}
	return false
}

// Victims returns the clients that matched the limit, starting with the most throttled.
func (t *Trial) Victims() []Victim {
	all := make([]Victim, 0, len(t.all))
	for _, v := range t.all {
		all = append(all, *v)
	}
	slices.SortFunc(all, func(a, b Victim) int {
		return cmp.Or(cmp.Compare(b.Held, a.Held), cmp.Compare(b.Requests, a.Requests),
			cmp.Compare(a.Client, b.Client), cmp.Compare(a.Session, b.Session))
	})
	return all
}
