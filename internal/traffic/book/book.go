package book

import (
	"iter"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/apache/datasketches-go/frequencies"

	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/traffic"
)

// Book aggregates request statistics in bounded memory. Its methods may be called concurrently.
type Book struct {
	mu       sync.Mutex // guards the fields below
	from, to time.Time  // times of the first and last request
	all      *rowStats
	tables   [dimensions]*table
	// withPath counts the requests that have a path, and tops counts them by its first component.
	withPath int64
	tops     *frequencies.ItemsSketch[string]
}

// dimension is the request attribute by which a table is grouped. The values are part of a Snapshot.
type dimension int

const (
	byOp dimension = iota
	byPath
	byClient
	bySession
	byIdentity
	byTag
	byAgent
	dimensions
)

// New returns an empty Book.
func New() *Book { return newBook(reportCapacity()) }

func reportCapacity() capacity { return capacity{rows: 512, counted: 4096} }

func newBook(c capacity) *Book {
	b := &Book{all: newRowStats(), tops: newSketch(c.counted)}
	for i := range b.tables {
		b.tables[i] = newTable(c)
	}
	return b
}

// merge adds the statistics of o to b. No caller may merge b into o.
func (b *Book) merge(o *Book) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.from.IsZero() {
		return
	}
	b.extendPeriod(o.from)
	b.extendPeriod(o.to)
	b.all.merge(o.all)
	b.withPath += o.withPath
	b.tops = mergeSketches(b.tops, o.tops)
	for i, t := range o.tables {
		b.tables[i].merge(t)
	}
}

// Add counts a request. It keeps only a copy of the first KiB of its path, identity and tag.
func (b *Book) Add(r *traffic.Request) { b.addClipped(new(clip.Request(r))) }

// addClipped counts a result of clip.Request.
func (b *Book) addClipped(r *traffic.Request) {
	if r.For == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.extendPeriod(r.At)
	b.all.add(r)
	add := func(d dimension, key string) *rowStats {
		if key == "" {
			return nil
		}
		f := b.tables[d].addRequests(key, int64(r.For))
		if f != nil {
			f.add(r)
		}
		if f != nil && r.Agent != "" && d != byAgent {
			f.Agents.add(r.Agent, int64(r.For))
		}
		return f
	}
	add(byOp, r.Op)
	b.countTop(r.Path, int64(r.For))
	for prefix := range prefixes(r.Path) {
		add(byPath, prefix)
	}
	if r.Client.IsValid() {
		add(byClient, r.Client.Addr().String())
	}
	if r.Session != 0 {
		if f := add(bySession, sessionName(r.Session)); f != nil {
			f.setOwner(r.Client.Addr(), r.Tag)
		}
	}
	add(byIdentity, r.Identity)
	add(byTag, r.Tag)
	add(byAgent, r.Agent)
}

// AddEvent adds a watch event.
func (b *Book) AddEvent(e *traffic.Event) {
	if e.For == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.extendPeriod(e.At)
	b.all.Events += int64(e.For)
	for prefix := range prefixes(clip.Prefix(e.Path)) {
		if f := b.tables[byPath].rows[prefix]; f != nil {
			f.Events += int64(e.For)
		}
	}
	if f := b.tables[byClient].rows[e.Client.Addr().String()]; f != nil {
		f.Events += int64(e.For)
	}
}

// extendPeriod widens the Book's time range to include at. The caller must hold mu.
func (b *Book) extendPeriod(at time.Time) {
	if b.from.IsZero() || at.Before(b.from) {
		b.from = at
	}
	if at.After(b.to) {
		b.to = at
	}
}

func sessionName(id int64) string { return "0x" + strconv.FormatUint(uint64(id), 16) }

// Statistics are kept for path prefixes with firstLevel to lastLevel components.
const firstLevel, lastLevel = 2, 6

// prefixes yields the path prefixes under which a request for a znode is counted: /a/b and /a/b/c
// for the znode /a/b/c. A path with fewer than firstLevel components is counted only under itself.
func prefixes(path string) iter.Seq[string] {
	return func(yield func(string) bool) {
		if path == "/" {
			yield(path)
			return
		}
		end := 0
		for level := 1; end < len(path) && level <= lastLevel; level++ {
			next := strings.IndexByte(path[end+1:], '/')
			if next < 0 {
				end = len(path)
			} else {
				end += 1 + next
			}
			if (level >= firstLevel || end == len(path)) && !yield(path[:end]) {
				return
			}
		}
	}
}
