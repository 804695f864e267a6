// Package tally tells a traffic.Sink what a program asks of a tree, as a server does of ZooKeeper
// clients, and adds it up for the program itself.
//
//	m := tally.New(tally.Config{Tag: "shop-frontend", Sink: recorder})
//	tier := m.Over(tier)
//
// Where there are more than a thousand requests a second, a part of them stands for all.
package tally

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Config says whose requests they are, and who is told.
type Config struct {
	// Tag is what the program is for, and Client where it is, unless a context says otherwise: see
	// traffic.WithCaller.
	Tag    string
	Client netip.AddrPort
	// Sink is told of the requests. Nil: nobody is.
	Sink traffic.Sink
	// Sums: what is asked is added up for Stats. That takes a kilobyte.
	Sums bool
	// Tracer makes steps of traces of the requests. Nil: there are none.
	Tracer traffic.Tracer
	// Kind says whether the requests leave this process.
	Kind traffic.StepKind
	// Mute is a tag that says nothing, as others have given it to the caller.
	Mute string
}

// Meter counts the requests of one program. Its methods may be called concurrently.
type Meter struct {
	cfg    Config
	caller []tiers.Identity // the tag alone
	number uint32           // for traffic.Sink.Sample
	pace   traffic.Pace     // of those that are added up
	sums   *sums            // nil: there are none
}

// New returns a Meter that has counted nothing.
func New(cfg Config) *Meter {
	m := &Meter{cfg: cfg, number: rand.Uint32()}
	if cfg.Tag != "" {
		m.caller = []tiers.Identity{tiers.Tag(cfg.Tag)}
	}
	if cfg.Sums {
		m.sums = new(sums)
	}
	return m
}

// Over returns a view of t whose requests m counts. It forwards feeds, which are not counted, and
// cache bypass.
func (m *Meter) Over(t tiers.Tier) tiers.Tier {
	x := &tier{t, m, t}
	if m.cfg.Tracer != nil {
		x.Tier = &traced{t, m.cfg.Tracer, m.cfg.Kind}
	}
	return x
}

// Below returns the tree that a Meter is in front of, or t if there is none: for a server that
// tells of its clients itself.
func Below(t tiers.Tier) tiers.Tier {
	if x, ok := t.(interface{ uncounted() tiers.Tier }); ok {
		return x.uncounted()
	}
	return t
}

// tier is a tree behind a Meter.
type tier struct {
	tiers.Tier
	m     *Meter
	below tiers.Tier // what Below returns
}

// Uncopied implements tiers.CacheBypasser.
func (t *tier) Uncopied() tiers.Tier { return t.m.Over(tiers.Uncopied(t.below)) }

// Feed implements tiers.Feeder.
func (t *tier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(t.Tier, q) }

func (t *tier) uncounted() tiers.Tier { return t.below }

// Read implements tiers.Tier.
func (t *tier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	x := t.m.begin()
	if !x.wanted && t.m.cfg.Kind == traffic.Inside { // nobody else asks for the tag of a read
		return t.Tier.Read(ctx, q)
	}
	from := traffic.CallerOf(ctx)
	q.Caller = t.m.callers(from.Tag, q.Caller)
	if !x.wanted || from.Untold {
		return t.Tier.Read(ctx, q)
	}
	x.at = time.Now()
	v, err := t.Tier.Read(ctx, q)
	t.m.read(&x, &from, &q, &v, err)
	return v, err
}

// Follow implements tiers.Tier.
func (t *tier) Follow(ctx context.Context, q tiers.Query, after *tiers.Pending) *tiers.Pending {
	x := t.m.begin()
	from := traffic.CallerOf(ctx)
	q.Caller = t.m.callers(from.Tag, q.Caller)
	if !x.wanted || from.Untold {
		return t.Tier.Follow(ctx, q, after)
	}
	return t.follow(ctx, q, after, x, from)
}

// Submit implements tiers.Tier.
func (t *tier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	x := t.m.begin()
	from := traffic.CallerOf(ctx)
	txn.Caller = t.m.callers(from.Tag, txn.Caller)
	if !x.wanted || from.Untold || len(txn.Ops) == 0 {
		return t.Tier.Submit(ctx, txn)
	}
	return t.submit(ctx, txn, x, from)
}

// follow is Follow for a request that is counted. What it takes for that is not made for others.
func (t *tier) follow(
	ctx context.Context, q tiers.Query, after *tiers.Pending, x sample, from traffic.Caller,
) *tiers.Pending {
	x.at = time.Now()
	p := t.Tier.Follow(ctx, q, after)
	p.Then(func(r tiers.Receipt, err error) { t.m.read(&x, &from, &q, &r.View, err) })
	return p
}

// submit is Submit for a txn that is counted.
func (t *tier) submit(
	ctx context.Context, txn tiers.Txn, x sample, from traffic.Caller,
) *tiers.Pending {
	x.at = time.Now()
	p := t.Tier.Submit(ctx, txn)
	p.Then(func(r tiers.Receipt, err error) { t.m.wrote(&x, &from, &txn, &r, err) })
	return p
}

// AddWatch implements tiers.Tier.
func (t *tier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	x := t.m.begin()
	x.at = time.Now()
	err := t.Tier.AddWatch(path, scope, w)
	if x.wanted {
		r := t.m.request(&x, &traffic.Caller{}, nil, "addWatch", path, err)
		r.Watch = true
		t.m.tell(&x, r, false)
	}
	return err
}

// callers are those of a request, with the tag that the program, or its context, gives.
func (m *Meter) callers(tag string, given []tiers.Identity) []tiers.Identity {
	if tag == "" {
		if m.caller == nil {
			return given
		}
		tag = m.cfg.Tag
	}
	switch {
	case len(given) == 0 && tag == m.cfg.Tag:
		return m.caller
	// Whoever is nobody else must stay so: it decides what he sees.
	case tiers.IsAnyone(given), slices.ContainsFunc(given, isTag):
		return given
	}
	return append(slices.Clip(given), tiers.Tag(tag))
}

func isTag(id tiers.Identity) bool { return id.Scheme == tagScheme }

var tagScheme = tiers.Tag("").Scheme

// sample is how a request is counted.
type sample struct {
	at     time.Time
	wanted bool // by the sink, or for the sums
	sum    int  // for how many it stands in the sums
	stands int  // and for the sink
	whole  bool
	tell   bool // the sink wants it
}

// begin decides how the next request is counted.
func (m *Meter) begin() (x sample) {
	if m.sums != nil {
		x.sum = m.pace.Next()
	}
	if m.cfg.Sink != nil {
		x.stands, x.whole, x.tell = m.cfg.Sink.Sample(m.number)
	}
	x.wanted = x.tell || x.sum > 0
	return x
}

func (m *Meter) read(
	x *sample, from *traffic.Caller, q *tiers.Query, v *tiers.View, err error,
) {
	r := m.request(x, from, q.Caller, readOp(q), q.Path, err)
	r.Watch, r.Out = q.Watch != nil, headerSize+len(v.Data)
	for _, name := range v.Children {
		r.Out += 4 + len(name)
	}
	if q.Want == tiers.WantStat && r.Error == "NoNode" {
		r.Error = "" // that is an answer
	}
	m.tell(x, r, false)
}

func (m *Meter) wrote(
	x *sample, from *traffic.Caller, txn *tiers.Txn, answer *tiers.Receipt, err error,
) {
	if limited := (*tiers.LimitedError)(nil); txn.Waits && errors.As(err, &limited) {
		return // it is sent again
	}
	first := &txn.Ops[0]
	r := m.request(x, from, txn.Caller, writeOp(txn), first.Path, err)
	r.Session, r.Out = int64(txn.Session), headerSize*(1+len(answer.Results))
	for i := range txn.Ops {
		r.In += len(txn.Ops[i].Path) + len(txn.Ops[i].Data)
	}
	if mode := first.Mode; first.Kind == tiers.OpCreate {
		r.Sequential = mode == tiers.EphemeralSequential || mode == tiers.PersistentSequential
		r.Ephemeral = mode == tiers.EphemeralSequential || mode == tiers.Ephemeral
	}
	if x.whole {
		r.Value = traffic.ValueOf(first.Data)
	}
	m.tell(x, r, true)
}

// headerSize is about what a request or an answer takes besides its data, in bytes.
const headerSize = 50

func (m *Meter) request(
	x *sample, from *traffic.Caller, caller []tiers.Identity, op, path string, err error,
) *traffic.Request {
	r := &traffic.Request{
		For: x.stands, At: x.at, Took: time.Since(x.at), Op: op, Path: path, Client: from.Client,
		Tag: from.Tag, Whole: x.whole, In: headerSize + len(path), Out: headerSize,
		Error: nameOf(err),
	}
	theirs := from.Client.IsValid() // the program asks for somebody else, who has another tag
	if !theirs {
		r.Client = m.cfg.Client
	}
	if len(from.Identities) > 0 {
		r.Identity = from.Identities[0]
	}
	for _, id := range caller {
		switch {
		case !isTag(id):
			if r.Identity == "" {
				r.Identity = id.Name()
			}
		case r.Tag == "" && id.ID != m.cfg.Mute && !theirs:
			r.Tag = id.ID
		}
	}
	if r.Tag == "" && !theirs {
		r.Tag = m.cfg.Tag
	}
	return r
}

func (m *Meter) tell(x *sample, r *traffic.Request, writes bool) {
	if x.tell {
		m.cfg.Sink.Record(r)
	}
	if x.sum > 0 {
		m.pace.Chose(x.at)
		m.sums.add(r, x.sum, writes)
	}
}
