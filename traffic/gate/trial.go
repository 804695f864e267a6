package gate

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

// Trial finds out whom a limit would hold back, from requests that were answered without it. It has
// one user at a time.
type Trial struct {
	meter    *meter
	underWay ends
	all      map[Asker]*Victim
}

// mostVictims bounds the clients that a Trial tells apart.
const mostVictims = 10_000

// Asker is a client as a Trial tells it apart.
type Asker struct {
	Client   string `json:"client"` // its address
	Session  string `json:"session,omitempty"`
	Identity string `json:"identity,omitempty"`
	Tag      string `json:"tag,omitempty"`
}

// Victim is a client for whose requests the limit is.
type Victim struct {
	Asker
	Requests int64 `json:"requests"`
	Held     int64 `json:"held"` // of them: so many came too fast
}

// Trial returns a Trial of l, which g need not have. Errors: what is wrong with it.
func (g *Gate) Trial(l Limit) (*Trial, error) {
	if err := l.Complete(); err != nil {
		return nil, err
	}
	return &Trial{meter: g.newMeter(&l), all: make(map[Asker]*Victim)}, nil
}

// Add looks at a request.
func (t *Trial) Add(x *traffic.Request) {
	op, _ := jute.OpcodeOf(x.Op)
	who := Client{Address: x.Client.Addr(), Session: x.Session, Tag: x.Tag,
		Identities: []string{x.Identity}}
	r := Request{Op: op, Path: x.Path, Bytes: x.In, Arms: x.Watch}
	comes := x.Op == traffic.OpConnect
	if comes {
		r.Op = jute.OpCreateSession
	}
	if !comes && !Limited(op) || !t.meter.clients(&who) || !t.meter.concerns(&r, x.At) {
		return
	}
	key := Asker{Client: who.Address.String(), Identity: x.Identity, Tag: x.Tag}
	if x.Session != 0 && !comes { // else each session is another one
		key.Session = sessionName(x.Session)
	}
	v := t.all[key]
	if v == nil {
		if len(t.all) >= mostVictims {
			return
		}
		v = &Victim{Asker: key}
		t.all[key] = v
	}
	v.Requests++
	if t.holds(x) {
		v.Held++
	}
}

// holds tells whether a request came too fast. It does not count those that did: with the limit,
// they would have come later.
func (t *Trial) holds(x *traffic.Request) bool {
	m := t.meter
	if x.Op == traffic.OpConnect {
		return m.sessions.exceeds()
	}
	for len(t.underWay) > 0 && !t.underWay[0].After(x.At) {
		heap.Pop(&t.underWay)
	}
	if n := m.limit.Concurrent; n > 0 && len(t.underWay) >= n ||
		m.bytes != nil && m.bytes.TokensAt(x.At) < 0 ||
		m.rate != nil && !m.rate.AllowN(x.At, 1) ||
		m.watches != nil && x.Watch && m.watches.exceeds() {
		return true
	}
	if m.bytes != nil {
		charge(m.bytes, x.At, x.In+x.Out)
	}
	if m.limit.Concurrent > 0 && x.Took > 0 {
		heap.Push(&t.underWay, x.At.Add(x.Took))
	}
	return false
}

// Victims returns the clients whose requests the limit is for: first those whom it would have held
// back most.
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

// ends are when requests were answered, the earliest first.
type ends []time.Time

func (e ends) Len() int           { return len(e) }
func (e ends) Less(i, j int) bool { return e[i].Before(e[j]) }
func (e ends) Swap(i, j int)      { e[i], e[j] = e[j], e[i] }

// Push implements heap.Interface.
func (e *ends) Push(x any) { *e = append(*e, x.(time.Time)) }

// Pop implements heap.Interface.
func (e *ends) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	*e = (*e)[:last]
	return x
}
