package discoveryhttp

import (
	"container/list"
	"strings"
	"sync"
	"weak"

	"github.com/strata-coord/strata/coord/discovery"
)

const (
	// maxCachedBytes limits the memory of a bodyCache. A single larger body is cached on its own.
	maxCachedBytes = 32 << 20
	// bodyOverhead is the approximate memory of a cache entry, apart from its key and text.
	bodyOverhead = 256
)

// bodyCache holds the latest encodings of services, so that each is computed once per change. It
// evicts the least recently used. The zero value is ready to use.
//
// A body is returned only to a caller that presents the very set from which it was encoded. That
// set comes from a watcher that applies the ACLs, so the cache cannot widen what a caller sees.
// discovery.Derive is unsuitable here, because it may return the result for a previous set.
type bodyCache struct {
	mu     sync.Mutex
	byKey  map[bodyKey]*cachedBody // guarded by mu
	recent list.List               // of bodyKey, most recently used first; guarded by mu
	bytes  int                     // guarded by mu
}

// bodyKey identifies one encoding of a service.
type bodyKey struct {
	service   string
	selection string // see viewKey
	targets   bool   // Prometheus targets rather than the listing
	port      string // the named port of the targets
	event     bool   // an event of a stream rather than the listing
	update    bool   // the event is not the first of its stream
}

type cachedBody struct {
	from, set weak.Pointer[discovery.Set] // from is set only for an update
	once      sync.Once
	text      []byte        // set by once
	index     uint64        // of an event; set by once
	use       *list.Element // in bodyCache.recent
	size      int           // the part of bodyCache.bytes; guarded by bodyCache.mu
}

// get returns the result of encode for a set. Concurrent callers share one call. The result must
// not be modified.
func (c *bodyCache) get(key bodyKey, set *discovery.Set, encode func() []byte) []byte {
	return c.getStep(key, nil, set, func() ([]byte, uint64) { return encode(), 0 }).text
}

// getStep is like get for a body that also depends on the set that the client already has.
func (c *bodyCache) getStep(
	key bodyKey, from, set *discovery.Set, encode func() (text []byte, index uint64),
) *cachedBody {
	b := c.entry(key, weak.Make(from), weak.Make(set))
	b.once.Do(func() {
		b.text, b.index = encode()
		c.account(key, b)
	})
	return b
}

// entry returns the entry for a set, which replaces that of any other set.
func (c *bodyCache) entry(key bodyKey, from, set weak.Pointer[discovery.Set]) *cachedBody {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b := c.byKey[key]; b != nil {
		if b.from == from && b.set == set {
			c.recent.MoveToFront(b.use)
			return b
		}
		c.remove(key)
	}
	if c.byKey == nil {
		c.byKey = make(map[bodyKey]*cachedBody)
	}
	// The strings may be parts of a much longer URL.
	key.service, key.port = strings.Clone(key.service), strings.Clone(key.port)
	b := &cachedBody{from: from, set: set, use: c.recent.PushFront(key)}
	c.byKey[key] = b
	return b
}

// account adds the size of a newly encoded body, and evicts others to make space for it.
func (c *bodyCache) account(key bodyKey, b *cachedBody) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey[key] != b {
		return // replaced or evicted while it was being encoded
	}
	b.size = bodyOverhead + len(key.service) + len(key.selection) + len(key.port) + cap(b.text)
	c.bytes += b.size
	c.recent.MoveToFront(b.use)
	for c.bytes > maxCachedBytes && c.recent.Len() > 1 {
		oldest, _ := c.recent.Back().Value.(bodyKey)
		c.remove(oldest)
	}
}

// remove deletes an entry. The caller must hold c.mu.
func (c *bodyCache) remove(key bodyKey) {
	b := c.byKey[key]
	c.recent.Remove(b.use)
	c.bytes -= b.size
	delete(c.byKey, key)
}
