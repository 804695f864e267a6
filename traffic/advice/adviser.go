package advice

import (
	"hash/maphash"
	"net/netip"
	"strings"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/strata-coord/strata/traffic"
)

const (
	// remembered is how many clients, paths or pairs of them each search keeps in mind: those that
	// were active last.
	remembered = 20_000
	// often is from how many times on something is a habit.
	often = 20
	// quick is the longest time between two of them, on average.
	quick = 10 * time.Second
	// largeValue and wideList are the bytes from which on a value or a list of children is too
	// large.
	largeValue, wideList = 256 << 10, 64 << 10
)

// who is a client: an address, or one of several programs there.
type who struct {
	addr netip.Addr // zero: this process
	tag  string
}

func (w who) String() string {
	switch {
	case !w.addr.IsValid() && w.tag == "":
		return "this process"
	case !w.addr.IsValid():
		return w.tag
	case w.tag == "":
		return w.addr.String()
	}
	return w.addr.String() + " (" + w.tag + ")"
}

func (w who) known() Who {
	x := Who{Tag: w.tag}
	if w.addr.IsValid() {
		x.Client = w.addr.String()
	}
	return x
}

// place is a client at a path.
type place struct {
	who
	path string
}

// look is a client that reads a path in one session. Several of them at one address may be
// programs of which none reads it often.
type look struct {
	place
	session int64
}

// failure is what fails in the same way.
type failure struct {
	place
	op, why string
}

// Adviser looks for habits in requests. Its memory is bounded. It is not safe for concurrent use.
type Adviser struct {
	reads    *simplelru.LRU[look, *series] // without a watch
	lists    *simplelru.LRU[look, *listing]
	comings  *simplelru.LRU[who, *comings]
	fresh    *simplelru.LRU[netip.AddrPort, *string] // how those have come who have no tag yet
	failures *simplelru.LRU[failure, *series]
	writes   *simplelru.LRU[string, *writing]
	large    *simplelru.LRU[place, *size]
	wide     *simplelru.LRU[place, *size]
	claims   *simplelru.LRU[who, *claim]
	ignored  *simplelru.LRU[place, *series] // claims that came to nothing
	locks    *simplelru.LRU[string, *queue]
	storms   storms
	seed     maphash.Seed
	partly   time.Time // until then, not all requests were told; zero: all are
}

// New returns an Adviser that has seen nothing.
func New() *Adviser { return sized(remembered) }

// sized returns an Adviser that remembers as many of each kind.
func sized(n int) *Adviser {
	return &Adviser{
		reads: newLRU[look, *series](n), lists: newLRU[look, *listing](n),
		fresh:   newLRU[netip.AddrPort, *string](n),
		comings: newLRU[who, *comings](n), failures: newLRU[failure, *series](n),
		writes: newLRU[string, *writing](n), large: newLRU[place, *size](n),
		wide: newLRU[place, *size](n), claims: newLRU[who, *claim](n),
		ignored: newLRU[place, *series](n), locks: newLRU[string, *queue](n),
		seed: maphash.MakeSeed(),
	}
}

func newLRU[K comparable, V any](n int) *simplelru.LRU[K, V] {
	l, _ := simplelru.NewLRU[K, V](n, nil) // fails for no size
	return l
}

// of returns what is kept of k, and makes it if it is new.
func of[K comparable, V any](l *simplelru.LRU[K, *V], k K) *V {
	v, ok := l.Get(k)
	if !ok {
		v = new(V)
		l.Add(k, v)
	}
	return v
}

// Add takes a request into account. Those of one client come in their order, and all of them.
func (a *Adviser) Add(r *traffic.Request) {
	client := who{r.Client.Addr(), r.Tag}
	switch r.Op {
	case traffic.OpConnect, traffic.OpReconnect:
		c := of(a.comings, client)
		if c.came(r); c.all.count < often { // else it is that client
			a.storms.came(r.At)
		}
		if r.Tag == "" {
			*of(a.fresh, r.Client) = r.Op
		}
		return
	}
	if r.Tag != "" {
		a.introduce(client, r)
	}
	if r.Path == "" {
		return
	}
	at := place{client, r.Path}
	a.judge(at, r)
	if r.Error != "" {
		of(a.failures, failure{at, r.Op, r.Error}).add(r.At)
		return
	}
	switch r.Op {
	case "getChildren", "getChildren2":
		of(a.lists, look{at, r.Session}).round()
		if r.Out >= wideList {
			of(a.wide, at).add(r)
		}
	case "getData", "exists":
		if l, ok := a.lists.Get(look{place{client, parent(r.Path)}, r.Session}); ok {
			l.read(maphash.String(a.seed, r.Path), r.At)
		}
		if q, ok := a.locks.Get(parent(r.Path)); ok && r.Watch {
			q.waits++
		}
	case "create", "create2":
		if r.Ephemeral && r.Sequential {
			of(a.locks, parent(r.Path)).join(client, r.At)
		}
	case "setData":
		of(a.writes, r.Path).add(client, r)
	}
	if reads(r.Op) && !r.Watch {
		of(a.reads, look{at, r.Session}).add(r.At)
	}
	if max(r.In, r.Out) >= largeValue && !strings.HasPrefix(r.Op, "getChildren") {
		of(a.large, at).add(r)
	}
}

// goesOn takes a request into account that stands for others, of which nothing is told: it shows
// that a habit goes on.
func (a *Adviser) goesOn(r *traffic.Request) {
	if r.Path == "" {
		return
	}
	at := place{who{r.Client.Addr(), r.Tag}, r.Path}
	if r.Error != "" {
		if s, ok := a.failures.Get(failure{at, r.Op, r.Error}); ok {
			s.goesOn = r.At
		}
		return
	}
	if max(r.In, r.Out) >= largeValue {
		if s, ok := a.large.Get(at); ok {
			s.goesOn = r.At
		}
	}
	if r.Op == "setData" {
		if w, ok := a.writes.Get(r.Path); ok && w.client == at.who {
			w.last = r.At
		}
	}
	if !reads(r.Op) || r.Watch {
		return
	}
	if s, ok := a.reads.Get(look{at, r.Session}); ok {
		s.goesOn = r.At
	}
	if l, ok := a.lists.Get(look{place{at.who, parent(r.Path)}, r.Session}); ok {
		l.last = r.At
	}
}

// introduce counts a connection as that of a client, which has a tag only since it is connected.
func (a *Adviser) introduce(client who, r *traffic.Request) {
	op, fresh := a.fresh.Get(r.Client)
	if !fresh {
		return
	}
	a.fresh.Remove(r.Client)
	came := traffic.Request{Op: *op, At: r.At}
	of(a.comings, who{addr: client.addr}).mistaken(&came)
	c := of(a.comings, client)
	if c.came(&came); c.all.count >= often {
		a.storms.now = max(0, a.storms.now-1)
	}
}

// Left takes into account that a client has left a session open.
func (a *Adviser) Left(l *traffic.Left) {
	of(a.comings, who{l.Client.Addr(), l.Tag}).left.add(l.At)
}

// judge looks what becomes of the claims of a client to ephemerals.
func (a *Adviser) judge(at place, r *traffic.Request) {
	if c, ok := a.claims.Get(at.who); ok {
		switch {
		case c.path == at.path || r.At.Sub(c.last) > quick: // it looks, or was not seen in between
			a.claims.Remove(at.who)
		case r.At.Sub(c.made) > blindFor:
			of(a.ignored, place{at.who, c.path}).add(c.made)
			a.claims.Remove(at.who)
		default:
			c.last = r.At
		}
	}
	if r.Ephemeral && !r.Sequential && r.Error == "NodeExists" {
		a.claims.Add(at.who, &claim{at.path, r.At, r.At})
	}
}

// parent is the path above; that of / is / too.
func parent(path string) string { return path[:max(strings.LastIndexByte(path, '/'), 1)] }

func reads(op string) bool {
	return op == "getData" || op == "exists" || op == "getChildren" || op == "getChildren2"
}
