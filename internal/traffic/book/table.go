package book

import (
	"github.com/apache/datasketches-go/frequencies"
	"github.com/cespare/xxhash/v2"
)

// capacity limits how many keys, such as paths or clients, a table of request statistics tracks.
type capacity struct {
	rows int // maximum number of keys with full statistics
	// counted is the size of the frequency sketch that estimates the requests per key, a power of
	// 2. A sketch of size n finds every key that has more than about 4/n of all requests.
	counted int
}

// evictEvery limits how often a full table tries to evict a row for a busier key: once per this
// many requests whose keys have no row.
const evictEvery = 64

// table keeps statistics for the busiest keys. A frequency sketch counts all keys, so that a key
// that becomes busy later is detected even among many keys that occur only once.
type table struct {
	capacity capacity
	rows     map[string]*rowStats
	counts   *frequencies.ItemsSketch[string]
	misses   int // requests for keys that have no row
}

func newTable(c capacity) *table {
	return &table{capacity: c, rows: make(map[string]*rowStats), counts: newSketch(c.counted)}
}

func newSketch(size int) *frequencies.ItemsSketch[string] {
	// The constructor fails only if the size is not a power of 2.
	s, _ := frequencies.NewFrequencyItemsSketchWithMaxMapSize[string](size, hasher{}, nil)
	return s
}

// mergeSketches adds the counts of o to s, and returns the result.
func mergeSketches(s, o *frequencies.ItemsSketch[string]) *frequencies.ItemsSketch[string] {
	if merged, err := s.Merge(o); err == nil { // fails only for incompatible sketches
		return merged
	}
	return s
}

// addRequests counts n requests for key. It returns the key's row, or nil if the key has none.
func (t *table) addRequests(key string, n int64) *rowStats {
	// UpdateMany fails only for a negative weight.
	_ = t.counts.UpdateMany(key, n)
	return t.rowFor(key)
}

func (t *table) rowFor(key string) *rowStats {
	f := t.rows[key]
	if f == nil && (len(t.rows) < t.capacity.rows || t.evict(key)) {
		f = newRowStats()
		t.rows[key] = f
	}
	return f
}

// evict makes room for a key by removing the table's least busy row, provided that the key has more
// requests. It reports whether it did.
func (t *table) evict(key string) bool {
	t.misses++
	if t.misses%evictEvery != 0 {
		return false
	}
	victim, requests := "", int64(0)
	for k, f := range t.rows {
		if victim == "" || f.Requests < requests {
			victim, requests = k, f.Requests
		}
	}
	if n, err := t.counts.GetLowerBound(key); err != nil || n <= requests {
		return false
	}
	delete(t.rows, victim)
	return true
}

// count returns the number of requests for key, including those from before it had a row.
func (t *table) count(key string) int64 {
	n, err := t.counts.GetLowerBound(key)
	if err != nil {
		return 0
	}
	return max(n, t.rows[key].Requests)
}

// merge adds the request counts and rows of the table o to t, and keeps the busiest rows that fit.
// It cannot use rowFor, which admits a key to a full table only after repeated attempts.
func (t *table) merge(o *table) {
	t.counts = mergeSketches(t.counts, o.counts)
	for key, row := range o.rows {
		if t.rows[key] == nil {
			t.rows[key] = newRowStats()
		}
		t.rows[key].merge(row)
	}

	if len(t.rows) > t.capacity.rows {
		for _, key := range t.ranked()[t.capacity.rows:] {
			delete(t.rows, key)
		}
	}
}

// hasher hashes keys for the frequency sketch. It is unseeded because sketches can be merged only
// if they use the same hash function.
type hasher struct{}

// Hash implements common.ItemSketchHasher.
func (hasher) Hash(key string) uint64 { return xxhash.Sum64String(key) }
