package advice

import (
	"hash/maphash"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

const (
	// defaultCapacity is the number of recently active clients, paths or client-path pairs that
	// each detector tracks.
	defaultCapacity = 20_000
	// minRepeats is how often a client must repeat an inefficient request before it is reported.
	minRepeats = 20
	// maxMeanInterval is the longest average time between a client's repeated requests at which
	// they are still reported as inefficient.
	maxMeanInterval = 10 * time.Second
	// largeValue and wideList are the sizes in bytes at which a value or a list of children is
	// reported as too large.
	largeValue, wideList = 256 << 10, 64 << 10
)

// clientKey identifies a client by its address and tag. Tags distinguish applications on one host.
// All clients of an agent have the agent's address, so those without a tag are distinguished by
// their sessions.
type clientKey struct {
	addr    netip.Addr // zero for this process
	tag     string
	agent   string // see traffic.Request.Agent
	session int64  // 0 unless the client has an agent and no tag
}

func clientOf(r *traffic.Request) clientKey {
	key := clientKey{addr: r.Client.Addr(), tag: r.Tag, agent: r.Agent}
	if r.Agent != "" && r.Tag == "" {
		key.session = r.Session
	}
	return key
}

func (w clientKey) String() string {
	label := w.tag
	if w.session != 0 {
		label = "session " + w.known().Session
	}
	switch {
	case !w.addr.IsValid() && label == "":
		return "this process"
	case !w.addr.IsValid():
		return label
	case label == "":
		return w.addr.String()
	}
	return w.addr.String() + " (" + label + ")"
}

func (w clientKey) known() Who {
	x := Who{Tag: w.tag, Agent: w.agent}
	if w.addr.IsValid() {
		x.Client = w.addr.String()
	}
	if w.session != 0 {
		x.Session = "0x" + strconv.FormatUint(uint64(w.session), 16)
	}
	return x
}

// clientPath identifies one client's requests for one path.
type clientPath struct {
	clientKey
	path string
}

// sessionPath identifies one session's requests for one path. Reads are counted per session, so
// that many applications on one host are not mistaken for a single polling client.
type sessionPath struct {
	clientPath
	session int64
}

// failure identifies requests of one client that fail with the same operation, path and error.
type failure struct {
	clientPath
	op, errorCode string
}

// Adviser detects inefficient access patterns in a stream of requests. Its memory use is bounded.
// It is not safe for concurrent use.
type Adviser struct {
	reads    simplelru.LRUCache[sessionPath, *series] // reads that set no watch
	lists    simplelru.LRUCache[sessionPath, *listing]
	connects simplelru.LRUCache[clientKey, *connectStats]
	// fresh records, for each connection that has not sent its client tag yet, whether its
	// handshake opened a new session or resumed one.
	fresh    simplelru.LRUCache[netip.AddrPort, *string]
	failures simplelru.LRUCache[failure, *series]
	writes   simplelru.LRUCache[string, *writeStats]
	large    simplelru.LRUCache[clientPath, *transferStats]
	wide     simplelru.LRUCache[clientPath, *transferStats]
	claims   simplelru.LRUCache[clientKey, *claim]
	ignored  simplelru.LRUCache[clientPath, *series] // failed ephemeral creates with no owner check
	locks    simplelru.LRUCache[string, *queue]
	storms   storms
	seed     maphash.Seed
	partly   time.Time // when requests were last sampled, or zero if all were seen
}

// New returns an empty Adviser.
func New() *Adviser { return newAdviser(defaultCapacity) }

// newAdviser returns an Adviser whose detectors each track up to n keys.
func newAdviser(n int) *Adviser {
	return &Adviser{
		reads: newLRU[sessionPath, *series](n), lists: newLRU[sessionPath, *listing](n),
		fresh:    newLRU[netip.AddrPort, *string](n),
		connects: newLRU[clientKey, *connectStats](n), failures: newLRU[failure, *series](n),
		writes: newLRU[string, *writeStats](n), large: newLRU[clientPath, *transferStats](n),
		wide: newLRU[clientPath, *transferStats](n), claims: newLRU[clientKey, *claim](n),
		ignored: newLRU[clientPath, *series](n), locks: newLRU[string, *queue](n),
		seed: maphash.MakeSeed(),
	}
}

// newLRU returns an interface, because every package that can reach an Adviser would otherwise
// compile the methods of each instantiation.
func newLRU[K comparable, V any](n int) simplelru.LRUCache[K, V] {
	l, _ := simplelru.NewLRU[K, V](n, nil) // fails only if n is not positive
	return l
}

// getOrCreate returns the cache entry for k, adding an empty one if necessary.
func getOrCreate[K comparable, V any](l simplelru.LRUCache[K, *V], k K) *V {
	v, ok := l.Get(k)
	if !ok {
		v = new(V)
		l.Add(k, v)
	}
	return v
}

// Add analyzes a request. The caller must pass all requests of a client, in order. The Adviser
// keeps only a copy of the first KiB of the path and the tag.
func (a *Adviser) Add(r *traffic.Request) { a.addClipped(new(clip.Request(r))) }

// addClipped analyzes a result of clip.Request.
func (a *Adviser) addClipped(r *traffic.Request) {
	client := clientOf(r)
	switch r.Op {
	case traffic.OpConnect, traffic.OpReconnect:
		c := getOrCreate(a.connects, client)
		c.recordConnect(r)
		if c.all.count < minRepeats { // one reconnecting client is not a storm
			a.storms.recordConnect(r.At)
		}
		if r.Tag == "" {
			*getOrCreate(a.fresh, r.Client) = r.Op
		}
		return
	}
	if r.Tag != "" {
		a.attributeConnection(client, r)
	}
	if r.Path == "" || isInternal(r.Path) {
		return
	}
	at := clientPath{client, r.Path}
	a.trackClaims(at, r)
	if isOwnRead(r) {
		return
	}
	if r.Error != "" {
		getOrCreate(a.failures, failure{at, r.Op, r.Error}).add(r.At)
		return
	}
	switch r.Op {
	case "getChildren", "getChildren2":
		getOrCreate(a.lists, sessionPath{at, r.Session}).endRound()
		if r.Out >= wideList {
			getOrCreate(a.wide, at).add(r)
		}
	case "getData", "exists":
		if l, ok := a.lists.Get(sessionPath{clientPath{client, parent(r.Path)}, r.Session}); ok {
			l.read(maphash.String(a.seed, r.Path), r.At)
		}
		if q, ok := a.locks.Get(parent(r.Path)); ok && r.Watch {
			q.waits++
		}
	case "create", "create2":
		if r.Ephemeral && r.Sequential {
			getOrCreate(a.locks, parent(r.Path)).join(client, r.At)
			// Lock recipes list a lock's children without a watch after they create their own. Do
			// not count that as polling.
			a.reads.Remove(sessionPath{clientPath{client, parent(r.Path)}, r.Session})
		}
	case "setData":
		getOrCreate(a.writes, r.Path).add(client, r)
	}
	if reads(r.Op) && !r.Watch {
		getOrCreate(a.reads, sessionPath{at, r.Session}).add(r.At)
	}
	if max(r.In, r.Out) >= largeValue && !strings.HasPrefix(r.Op, "getChildren") {
		getOrCreate(a.large, at).add(r)
	}
}

// refresh handles a request from a client of which only a sample of requests is seen. Such a
// request cannot establish an inefficient access pattern, but shows that a known one is continuing.
func (a *Adviser) refresh(r *traffic.Request) {
	if r.Path == "" || isOwnRead(r) {
		return
	}
	at := clientPath{clientOf(r), r.Path}
	if r.Error != "" {
		if s, ok := a.failures.Get(failure{at, r.Op, r.Error}); ok {
			s.lastSampled = r.At
		}
		return
	}
	if max(r.In, r.Out) >= largeValue {
		if s, ok := a.large.Get(at); ok {
			s.lastSampled = r.At
		}
	}
	if r.Op == "setData" {
		if w, ok := a.writes.Get(r.Path); ok && w.client == at.clientKey {
			w.last = r.At
		}
	}
	if !reads(r.Op) || r.Watch {
		return
	}
	if s, ok := a.reads.Get(sessionPath{at, r.Session}); ok {
		s.lastSampled = r.At
	}
	if l, ok := a.lists.Get(sessionPath{clientPath{at.clientKey, parent(r.Path)}, r.Session}); ok {
		l.last = r.At
	}
}

// attributeConnection credits a connection to the application that has just identified itself with
// a tag. The handshake was first counted under the address alone, because clients send their tag
// only after they connect.
func (a *Adviser) attributeConnection(client clientKey, r *traffic.Request) {
	op, fresh := a.fresh.Get(r.Client)
	if !fresh {
		return
	}
	a.fresh.Remove(r.Client)
	came := traffic.Request{Op: *op, At: r.At}
	getOrCreate(a.connects, clientKey{addr: client.addr}).undoConnect(&came)
	c := getOrCreate(a.connects, client)
	c.recordConnect(&came)
	if c.all.count >= minRepeats {
		a.storms.now = max(0, a.storms.now-1)
	}
}

// Left records that a client disconnected without closing its session.
func (a *Adviser) Left(l *traffic.Left) {
	getOrCreate(a.connects, clientKey{addr: l.Client.Addr(), tag: clip.Text(l.Tag)}).left.add(l.At)
}

// trackClaims detects clients that fail to create an ephemeral znode because it exists, and then
// continue without checking its owner.
func (a *Adviser) trackClaims(at clientPath, r *traffic.Request) {
	at.session = 0 // a Go client creates the znode in a session, but reads it without one
	if c, ok := a.claims.Get(at.clientKey); ok {
		switch {
		case c.path == at.path || r.At.Sub(c.last) > maxMeanInterval:
			// Do not report the client: it checked the owner of the znode that it failed to create,
			// or may have done so in a request that was not sampled.
			a.claims.Remove(at.clientKey)
		case r.At.Sub(c.made) > blindFor:
			getOrCreate(a.ignored, clientPath{at.clientKey, c.path}).add(c.made)
			a.claims.Remove(at.clientKey)
		default:
			c.last = r.At
		}
	}
	if r.Ephemeral && !r.Sequential && r.Error == "NodeExists" {
		a.claims.Add(at.clientKey, &claim{at.path, r.At, r.At})
	}
}

// isInternal reports whether Strata's own code chooses how path is accessed, as for the heartbeats
// of a rollout. Applications cannot act on advice about it. They do choose how often they transfer
// the chunks of a large value.
func isInternal(path string) bool {
	return tiers.AtOrBelow(path, tiers.OwnPath) && !strings.HasPrefix(path, tiers.PiecesPath+"/")
}

// consoleTag is the client tag of the web console's reads; see internal/admin/page/ask.js. The server that
// shows the console does not record them, but a member records those that an agent forwards.
const consoleTag = "strata console"

// isOwnRead reports whether r is a read by Strata's own code, which its users cannot change.
func isOwnRead(r *traffic.Request) bool { return r.Recipe || r.Tag == consoleTag }

// parent returns the parent of path. The root is its own parent.
func parent(path string) string { return path[:max(strings.LastIndexByte(path, '/'), 1)] }

func reads(op string) bool {
	return op == "getData" || op == "exists" || op == "getChildren" || op == "getChildren2"
}
