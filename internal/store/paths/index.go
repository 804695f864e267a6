// Package paths provides a trie that looks up the values stored for a znode path and its ancestors.
package paths

import "strings"

// Index maps znode paths to values. A lookup descends from the root and stops when no values remain
// below, so its cost is at most linear in the path's length. A value needs at most two nodes at
// any depth. The zero Index is empty. It is not safe for concurrent use.
type Index[V any] struct {
	root node[V]
	size int
}

// node is the root, a path that has a value, or a path at which the trie branches.
type node[V any] struct {
	path  string // empty for the root
	value V
	set   bool
	below map[string]*node[V] // the nearest descendants, by their first component below path
}

// key returns the key in n.below that leads toward path, which must be a descendant of n.
func (n *node[V]) key(path string) string {
	name, _, _ := strings.Cut(path[len(n.path)+1:], "/")
	return name
}

// link adds child to n, in place of any node that has the same key.
func (n *node[V]) link(child *node[V]) {
	if n.below == nil {
		n.below = make(map[string]*node[V])
	}
	n.below[n.key(child.path)] = child
}

// next returns the node below n that is path or its ancestor, or nil if there is none. path must be
// at or below n.
func (n *node[V]) next(path string) *node[V] {
	from := len(n.path) + 1
	if len(path) < from || len(n.below) == 0 {
		return nil
	}
	child := n.below[n.key(path)]
	if child == nil || !strings.HasPrefix(path[from:], child.path[from:]) ||
		!endsComponent(path, len(child.path)) {
		return nil
	}
	return child
}

// insert adds the next node on the way to path, and returns it. That is the node of path itself,
// unless the trie must first branch above it. n.next(path) must be nil.
func (n *node[V]) insert(path string) *node[V] {
	added := &node[V]{path: path}
	if other := n.below[n.key(path)]; other != nil {
		added.path = strings.Clone(commonAncestor(path, other.path)) // it may outlive both
		added.link(other)
	}
	n.link(added)
	return added
}

// prune removes the given child of n if it neither has a value nor branches.
func (n *node[V]) prune(child *node[V]) {
	if child.set || len(child.below) > 1 {
		return
	}
	delete(n.below, n.key(child.path))
	for _, only := range child.below {
		n.link(only)
	}
}

// Len returns the number of paths that have a value.
func (x *Index[V]) Len() int { return x.size }

// Set stores v for path, which must begin with a slash.
func (x *Index[V]) Set(path string, v V) {
	path = nodePath(path)
	n := &x.root
	for len(n.path) < len(path) {
		next := n.next(path)
		if next == nil {
			next = n.insert(path)
		}
		n = next
	}
	if !n.set {
		x.size++
	}
	n.value, n.set = v, true
}

// Remove removes the path's value, if it has one.
func (x *Index[V]) Remove(path string) {
	path = nodePath(path)
	var grandparent, parent *node[V]
	n := &x.root
	for n != nil && len(n.path) < len(path) {
		grandparent, parent, n = parent, n, n.next(path)
	}
	if n == nil || !n.set {
		return
	}

	x.size--
	var none V
	n.value, n.set = none, false
	if parent != nil {
		parent.prune(n)
	}
	if grandparent != nil {
		grandparent.prune(parent)
	}
}

// Above returns a cursor over the values of path and its ancestors, starting at the root. path must
// begin with a slash.
func (x *Index[V]) Above(path string) Cursor[V] {
	return Cursor[V]{&x.root, nodePath(path)}
}

// Nearest returns the value of path or of its nearest ancestor that has one.
func (x *Index[V]) Nearest(path string) (v V, ok bool) {
	c := x.Above(path)
	for next, more := c.Next(); more; next, more = c.Next() {
		v, ok = next, true
	}
	return v, ok
}

// Cursor iterates over the values along a path, from the root downward. The index must not be
// modified while a cursor is in use.
type Cursor[V any] struct {
	at   *node[V]
	path string
}

// Next returns the next value; ok is false after the last one.
func (c *Cursor[V]) Next() (v V, ok bool) {
	for c.at != nil {
		n := c.at
		c.at = n.next(c.path)
		if n.set {
			return n.value, true
		}
	}
	return v, false
}

// nodePath returns path as a node stores it, with one slash before each component.
func nodePath(path string) string {
	if len(path) == 1 {
		return ""
	}
	return path
}

// endsComponent reports whether path[:i] consists of whole components.
func endsComponent(path string, i int) bool { return i == len(path) || path[i] == '/' }

// commonAncestor returns the longest path that both a and b are at or below.
func commonAncestor(a, b string) string {
	i := 1
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	for !endsComponent(a, i) || !endsComponent(b, i) {
		i--
	}
	return a[:i]
}
