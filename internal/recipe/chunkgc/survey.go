package chunkgc

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"

	"github.com/strata-coord/strata/internal/membudget"
	"github.com/strata-coord/strata/tiers"
)

const (
	// historyShare is the divisor of the memory budget to which a drop reduces the old chunks.
	historyShare = 4
	// znodeOverhead estimates the memory of a znode in a chunk store apart from its data, and
	// headerBytes the metadata that is allocated together with that data.
	znodeOverhead, headerBytes = 224, 40
)

// survey describes the memory of the chunks that no current or staged value needs. A chunk that
// several lists share is charged to the one that keeps it longest, so each charge is the memory
// that deleting the list frees once the older ones are deleted.
type survey struct {
	versions []charge // previous versions, the most recently replaced first
	expiring []charge // complete values that no version refers to, and that only await their grace
	uploads  []usage  // incomplete values; those of one path are ordered newest first
}

// charge is the memory in bytes that only one chunk list and older ones need.
type charge struct {
	version
	path  string
	bytes int64
}

// usage describes the znodes that are charged to one chunk list.
type usage struct {
	store      string
	incomplete bool  // some of its chunks are missing
	hasChunks  bool  // some chunks are stored, and not only the list
	bytes      int64 // the memory that it holds
	need       int64 // an estimate of the memory that it would hold if it were complete
}

func sum(charges []charge) (bytes int64) {
	for i := range charges {
		bytes += charges[i].bytes
	}
	return bytes
}

// excess returns the oldest of the versions replaced up to zxid, such that the others fit into
// their share of a memory budget of capacity bytes. It returns none if capacity is 0.
func (s *survey) excess(zxid tiers.Zxid, capacity int64) []charge {
	if capacity == 0 {
		return nil
	}
	room := capacity / historyShare
	for i := range s.versions {
		if v := &s.versions[i]; v.replaced <= zxid {
			room -= v.bytes
		}
		if room < 0 {
			return s.versions[i:]
		}
	}
	return nil
}

func (c *Index) survey() (*survey, error) {
	byPath, err := c.storesByPath()
	if err != nil {
		return nil, err
	}
	s := new(survey)
	for _, path := range slices.Sorted(maps.Keys(byPath)) {
		// One bad store must not block the others. The Collector reports its error.
		if p, err := c.readPath(path, byPath[path]); err == nil {
			c.surveyPath(s, path, p)
		}
	}
	// The stable sort gives every member the same order for the versions of one transaction.
	slices.SortStableFunc(s.versions, func(a, b charge) int {
		return cmp.Compare(b.replaced, a.replaced)
	})
	return s, nil
}

// surveyPath adds the chunk lists of one path to s.
func (c *Index) surveyPath(s *survey, path string, p *pathChunks) {
	l := ledger{index: c, chunks: p, charged: make(map[string]bool)}
	for list := range p.live {
		l.claim(list)
	}
	for _, v := range p.old {
		if u := l.measure(v.list); u.bytes > 0 {
			s.versions = append(s.versions, charge{v, path, u.bytes})
		}
	}
	newestFirst := func(a, b string) int {
		return cmp.Or(cmp.Compare(p.lists[b].created, p.lists[a].created), cmp.Compare(a, b))
	}
	for _, list := range slices.SortedFunc(maps.Keys(p.lists), newestFirst) {
		// A retried upload takes over the chunks of the previous attempt. The list that remains frees
		// almost nothing, so it must not postpone the time at which room is expected.
		if u := l.measure(list); u.incomplete {
			s.uploads = append(s.uploads, u)
		} else if u.hasChunks {
			s.expiring = append(s.expiring, charge{version{list: list}, path, u.bytes})
		}
	}
}

// ledger charges each znode in the chunk stores of one path to the first list that claims it.
type ledger struct {
	index   *Index
	chunks  *pathChunks
	charged map[string]bool // by path
}

// claim returns the znodes of a list that were not claimed before, including the list itself. It
// maps their paths to their uncompressed sizes.
func (l *ledger) claim(list string) map[string]int {
	x, exists := l.chunks.lists[list]
	if !exists || l.charged[list] || l.chunks.stores[x.store].later {
		return nil
	}
	l.charged[list] = true
	claimed := map[string]int{list: 0}
	for _, chunk := range x.chunks {
		if path := x.store + "/" + hex.EncodeToString(chunk.Name[:]); !l.charged[path] {
			l.charged[path], claimed[path] = true, chunk.Size
		}
	}
	return claimed
}

// measure claims a list, and returns the memory of the claimed znodes. It assumes that missing
// chunks compress as well as the stored ones.
func (l *ledger) measure(list string) usage {
	u := usage{store: l.chunks.lists[list].store}
	var stored, missing int
	for path, size := range l.claim(list) {
		v, err := l.index.read(path, tiers.WantStat)
		if err != nil {
			missing += size
			continue
		}
		stored += size
		u.bytes += znodeOverhead + membudget.Allocated(headerBytes+int(v.Stat.DataLength))
	}
	u.need, u.incomplete, u.hasChunks = u.bytes, missing > 0, stored > 0
	if u.hasChunks {
		u.need += int64(float64(u.bytes) * float64(missing) / float64(stored))
	}
	return u
}
