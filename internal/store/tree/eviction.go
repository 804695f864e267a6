package tree

import (
	"container/heap"
	"strings"
)

// These constants decide which previous versions of znodes are evicted when memory is short. All
// members must evict the same ones, so changing a constant requires a new feature level.
const (
	// deletedShare reserves 1/deletedShare of the version history memory budget for deleted znodes,
	// so that deletions can still be undone when existing znodes fill the rest. Above that share,
	// versions of deleted znodes are evicted first.
	deletedShare = 8
	// pathShare keeps one frequently written znode from displacing the version histories of a whole
	// directory. A path that uses more than 1/pathShare of the history memory budget loses versions
	// before any subtree does.
	pathShare = 16
	// maxUsageDepth is the number of directory levels that a usageTree distinguishes.
	maxUsageDepth = 8
)

// victim returns the path that loses its oldest versions when histories exceed their budget. The
// choice depends only on the state, so a member that loaded a snapshot makes the same one.
func (s *historyStore) victim(level Level) string {
	switch largest := s.bySize[0]; {
	case level < Level2:
		return largest.path
	case s.deleted.bytes() > s.history.Room/deletedShare && s.deleted.bytes() > 0:
		return s.deleted.largest()
	case largest.bytes > s.history.Room/pathShare:
		return largest.path
	}
	return s.live.largest()
}

// usageOf returns the memory totals that include the version history p. Existing and deleted znodes
// are counted separately.
func (s *historyStore) usageOf(p *pathHistory) usageTree {
	if p.current.deleted {
		return s.deleted
	}
	return s.live
}

// usageTree sums history sizes by directory, so that eviction can charge many small histories to
// the subtree that contains them. Keys end in a slash, except for the root, whose key is empty;
// they therefore never equal a znode path. Empty directories are removed.
type usageTree map[string]*usageDir

type usageDir struct {
	weight
	entries sizeHeap // paths and subdirectories
}

// usageParent returns the key of the directory that contains a path or another directory.
func usageParent(key string) string {
	name, end := strings.TrimSuffix(key, "/"), 0
	for i, depth := 1, 0; i < len(name) && depth < maxUsageDepth; i++ {
		if name[i] == '/' {
			end, depth = i+1, depth+1
		}
	}
	return key[:end]
}

// insert adds a path or directory to its parent directory, and creates the parent if necessary. The
// size of w must be zero.
func (u usageTree) insert(w *weight) {
	key := usageParent(w.path)
	dir := u[key]
	if dir == nil {
		dir = &usageDir{path: strings.Clone(key)}
		u[dir.path] = dir
		if key != "" {
			u.insert(&dir.weight)
		}
	}
	heap.Push(&dir.entries, w)
}

// resize sets the memory size recorded for one path's version history, and updates the totals of
// its ancestor directories. A size of zero removes the path.
func (u usageTree) resize(w *weight, bytes int64) {
	delta := bytes - w.bytes
	for w.bytes = bytes; w.path != ""; {
		dir := u[usageParent(w.path)]
		if w.bytes == 0 {
			heap.Remove(&dir.entries, w.at)
		} else {
			heap.Fix(&dir.entries, w.at)
		}
		dir.bytes += delta
		if dir.bytes == 0 {
			delete(u, dir.path)
		}
		w = &dir.weight
	}
}

func (u usageTree) bytes() int64 {
	if root := u[""]; root != nil {
		return root.bytes
	}
	return 0
}

// largest returns the path to evict versions from, by descending into the entry of each directory
// that uses the most memory. u must not be empty.
func (u usageTree) largest() (path string) {
	for dir := u[""]; dir != nil; dir = u[path] {
		path = dir.entries[0].path
	}
	return path
}
