package availability

import (
	"slices"
	"strconv"
	"sync"
	"time"
)

// requestDeadline is the time from when a request is due until it counts as failed.
const requestDeadline = 5 * time.Second

// count is a number of items out of a total.
type count struct {
	N  int `json:"n"`
	Of int `json:"of"`
}

func (c count) percent() float64 { return 100 * float64(c.N) / float64(max(c.Of, 1)) }

// add adds an item to the total, and also to the number if it matches.
func (c *count) add(matches bool) {
	c.Of++
	if matches {
		c.N++
	}
}

// request has times relative to the start of the fault, which are negative during the warm-up.
type request struct {
	due, finished time.Duration
	acknowledged  bool
}

// successes counts the requests that met their deadline, among those due in [0, window).
func successes(requests []request, window time.Duration) (c count) {
	for _, r := range requests {
		if r.due < 0 || r.due >= window {
			continue
		}
		c.Of++
		if r.acknowledged && r.finished-r.due <= requestDeadline {
			c.N++
		}
	}
	return c
}

// longestPause returns the longest part of [0, window] without an acknowledgment, even a late one.
func longestPause(requests []request, window time.Duration) (longest time.Duration) {
	times := []time.Duration{0, window}
	for _, r := range requests {
		if r.acknowledged && r.finished > 0 && r.finished < window {
			times = append(times, r.finished)
		}
	}
	slices.Sort(times)
	for i := range len(times) - 1 {
		longest = max(longest, times[i+1]-times[i])
	}
	return longest
}

// inventory tracks the ephemeral children of a directory. A child is lost if any listing omits it,
// even if it reappears, because applications act on the listing. It is safe for concurrent use.
type inventory struct {
	dir   string
	names []string

	mu      sync.Mutex
	missing map[string]bool
}

func newInventory(dir string, size int) *inventory {
	v := &inventory{dir: dir, missing: make(map[string]bool)}
	for i := range size {
		v.names = append(v.names, strconv.Itoa(i))
	}
	return v
}

func (v *inventory) observe(listing []string) {
	slices.Sort(listing)
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, name := range v.names {
		if _, found := slices.BinarySearch(listing, name); !found {
			v.missing[name] = true
		}
	}
}

func (v *inventory) lost() count {
	v.mu.Lock()
	defer v.mu.Unlock()
	return count{len(v.missing), len(v.names)}
}
