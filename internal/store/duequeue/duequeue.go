// Package duequeue orders paths by the time at which they are due, so that the trees can find their
// expired znodes without scanning the others.
package duequeue

import (
	"container/heap"
	"iter"
)

// EntryBytes estimates the memory of one path in a Queue, apart from the path's own bytes.
const EntryBytes = 112

// Key is the position of a path in a Queue. The queue's owner chooses the units.
type Key struct {
	At    int64 // when the path is due
	Order int64 // orders the paths that are due at the same time
}

// Queue is a priority queue that holds each path at most once. Adding, moving and removing a path
// take logarithmic time. The zero value is an empty queue. It is not safe for concurrent use.
type Queue struct {
	heap   indexed
	byPath map[string]*entry
}

type entry struct {
	path  string
	key   Key
	index int // in Queue.heap
}

// Len returns the number of paths.
func (q *Queue) Len() int { return q.heap.Len() }

// Set adds path with the given key, or moves it there.
func (q *Queue) Set(path string, key Key) {
	if e := q.byPath[path]; e != nil {
		e.key = key
		heap.Fix(&q.heap, e.index)
		return
	}
	if q.byPath == nil {
		q.byPath = make(map[string]*entry)
	}
	e := &entry{path: path, key: key}
	q.byPath[path] = e
	heap.Push(&q.heap, e)
}

// SetAll gives all paths the same key.
func (q *Queue) SetAll(key Key) {
	for _, e := range q.heap.entries {
		e.key = key
	}
}

// Get returns the key of path, and whether the queue holds that path.
func (q *Queue) Get(path string) (Key, bool) {
	if e := q.byPath[path]; e != nil {
		return e.key, true
	}
	return Key{}, false
}

// Remove removes path if the queue holds it.
func (q *Queue) Remove(path string) {
	if e := q.byPath[path]; e != nil {
		delete(q.byPath, path)
		heap.Remove(&q.heap, e.index)
	}
}

// First returns the path with the lowest key. ok is false if no path is due at the given time.
func (q *Queue) First(at int64) (path string, ok bool) {
	if q.heap.Len() == 0 || q.heap.entries[0].key.At > at {
		return "", false
	}
	return q.heap.entries[0].path, true
}

// Due iterates over the paths that are due at the given time, in the order of their keys. Its cost
// does not depend on the paths that it does not yield. The queue must not change meanwhile.
func (q *Queue) Due(at int64) iter.Seq2[string, Key] {
	return func(yield func(string, Key) bool) {
		var next entries // the due entries whose parents in the heap have been yielded
		visit := func(i int) {
			if i < q.heap.Len() && q.heap.entries[i].key.At <= at {
				heap.Push(&next, q.heap.entries[i])
			}
		}
		for visit(0); next.Len() > 0; {
			e := heap.Pop(&next).(*entry)
			if !yield(e.path, e.key) {
				return
			}
			visit(2*e.index + 1)
			visit(2*e.index + 2)
		}
	}
}

// entries implements heap.Interface without modifying its elements.
type entries []*entry

func (h entries) Len() int      { return len(h) }
func (h entries) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *entries) Push(x any)   { *h = append(*h, x.(*entry)) }

func (h entries) Less(i, j int) bool {
	a, b := h[i].key, h[j].key
	return a.At < b.At || a.At == b.At && a.Order < b.Order
}

func (h *entries) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return e
}

// indexed is like entries, but keeps entry.index current.
type indexed struct{ entries }

func (h *indexed) Swap(i, j int) {
	h.entries.Swap(i, j)
	h.entries[i].index, h.entries[j].index = i, j
}

func (h *indexed) Push(x any) {
	x.(*entry).index = h.Len()
	h.entries.Push(x)
}
