package document

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

var (
	errUnknownInList   = errors.New("the changed list has fields that the application's type lacks, and the update would lose them: upgrade the application first")
	errUnrepresentable = errors.New("the format cannot represent the value: it would be read back differently")
)

// Editor creates and updates documents from values of type T. It decodes its own output, and fails
// rather than return a document that yields a different value. It compares the values in their
// encoded form, so callers also need [CheckMasked].
type Editor[T any] struct {
	Format Format
	// Defaults returns a new T with the default values, into which readers decode the document. If
	// Defaults is not nil, empty fields are written despite omitempty, because a missing key would
	// select the default.
	Defaults func() *T
}

func (e Editor[T]) merger() merger {
	return merger{e.Format, e.Defaults != nil, make(originalStrings)}
}

// Encode returns a new document for v.
func (e Editor[T]) Encode(v T) (data []byte, err error) {
	defer finish(&e.Format, &err)
	tree, err := toTree(v, e.Format, nil)
	if err != nil {
		return nil, err
	}
	return e.write(&Document{Syntax: e.Format, format: e.Format}, e.merger().prune(tree), tree)
}

// Update edits the document in data, given the value that was decoded from it and a modified copy
// of that value. Only the fields that differ are written; all other keys keep their value, spelling
// and order. If nothing differs, Update returns data.
func (e Editor[T]) Update(data []byte, before, after T) (updated []byte, err error) {
	defer finish(&e.Format, &err)
	m := e.merger()
	from, err := toTree(before, e.Format, m.originals)
	if err != nil {
		return nil, err
	}
	to, err := toTree(after, e.Format, m.originals)
	if err != nil {
		return nil, err
	} else if equal(from, to) {
		return data, nil
	}
	d, err := Parse(data, e.Format)
	if err != nil {
		return nil, err
	}
	root, err := m.merge(d.Root, from, to)
	if err != nil {
		return nil, err
	}
	return e.write(d, root, to)
}

// write formats the tree in the style of the document d, and checks that the result decodes to the
// expected value.
func (e Editor[T]) write(d *Document, root, want *Node) ([]byte, error) {
	data, err := d.render(root)
	if err != nil {
		return nil, err
	}
	written, err := Parse(data, e.Format)
	if err != nil {
		return nil, err
	}
	got, err := e.roundTrip(written.Root)
	if err != nil {
		return nil, err
	}
	if !equal(got, want) {
		// Also accept the value as it looks after a round trip, because custom unmarshalers and
		// fields of type any may normalize it.
		if want, err = e.roundTrip(want); err != nil || !equal(got, want) {
			return nil, errUnrepresentable
		}
	}
	return data, nil
}

// roundTrip decodes n as a reader would and encodes the result.
func (e Editor[T]) roundTrip(n *Node) (*Node, error) {
	v := new(T)
	if e.Defaults != nil {
		v = e.Defaults()
	}
	if err := (&Document{Root: n, format: e.Format}).Decode(v, false); err != nil {
		return nil, err
	}
	return toTree(*v, e.Format, nil)
}

// merger performs a three-way merge of a stored tree with the application's view of it before and
// after a change. It modifies none of them, and shares unchanged subtrees with the stored tree.
type merger struct {
	format    Format
	keepEmpty bool
	originals originalStrings // of both views
}

func (m merger) omits(n *Node) bool {
	return n == nil || n.omittable && !m.keepEmpty || n.Kind == Null && m.format == TOML
}

// prune returns a copy of n without the fields that are not written.
func (m merger) prune(n *Node) *Node {
	if n.IsScalar() {
		return new(*n)
	}
	pruned := n.emptyCopy()
	for i, item := range n.Items {
		if n.Kind == List {
			pruned.Items = append(pruned.Items, m.prune(item))
		} else if !m.omits(item) {
			pruned.set(n.Keys[i], m.prune(item))
		}
	}
	return pruned
}

// merge applies the application's change of a value to the stored node for that value, and returns
// the new node. The stored node and the old value may be nil.
func (m merger) merge(stored, before, after *Node) (merged *Node, err error) {
	sameKind := func(n *Node) bool { return n != nil && n.Kind == after.Kind }
	switch {
	case after.Kind == Map && sameKind(stored):
		merged, err = m.mergeMap(stored, before, after)
	case after.isStruct && sameKind(before) && stored == nil:
		// Write only the changed fields, so that readers keep using their own defaults for the
		// others.
		merged, err = m.mergeMap(&Node{Kind: Map}, before, after)
	case stored != nil && stored.Kind == List && m.hasUnknown(stored, before):
		// List elements have no identity, so fields that the application does not know cannot be
		// carried over safely to a changed element.
		err = errUnknownInList
	case after.Kind == List && sameKind(stored) && sameKind(before):
		merged, err = m.mergeList(stored, before, after)
	default:
		merged = m.prune(after)
	}
	if err != nil || stored == nil {
		return merged, err
	}
	if d, ok := after.native.(time.Duration); ok && stored.Kind == String && after.Kind == Number {
		merged = stringNode(d.String())
	}
	inheritYAMLStyle(merged, stored)
	return merged, nil
}

// fieldNames maps each key of a stored map to the application's spelling of it. They can differ in
// case in JSON and TOML.
func (m merger) fieldNames(stored *Node, views ...*Node) []string {
	if !m.format.foldsCase() {
		return stored.Keys
	}
	folded := make(map[string]string)
	for _, view := range views {
		if view == nil {
			continue
		}
		for _, name := range slices.Backward(view.Keys) {
			if stored.Get(name) == nil {
				folded[Fold(name)] = name
			}
		}
	}
	names := slices.Clone(stored.Keys)
	for i, key := range names {
		exact := slices.ContainsFunc(views, func(view *Node) bool { return view.Get(key) != nil })
		if name, ok := folded[Fold(key)]; ok && !exact {
			names[i] = name
		}
	}
	return names
}

func (m merger) mergeMap(stored, before, after *Node) (*Node, error) {
	merged, done := stored.emptyCopy(), make(map[string]bool)
	for i, name := range slices.Concat(m.fieldNames(stored, before, after), after.Keys) {
		key, item := name, (*Node)(nil)
		if i < len(stored.Keys) {
			key, item = stored.Keys[i], stored.Items[i]
		} else if done[name] {
			continue
		}
		done[name] = true
		switch from, to := before.Get(name), after.Get(name); {
		case equal(from, to):
		case m.omits(to) && (to == nil || !to.isStruct || !m.hasUnknown(item, from)):
			item = nil
		default:
			var err error
			if item, err = m.merge(item, from, to); err != nil {
				return nil, fmt.Errorf("%s: %w", key, err)
			}
		}
		if item != nil {
			merged.set(key, item)
		}
	}
	return merged, nil
}

// mergeList reuses the stored form of every unchanged element, even if the element has moved.
func (m merger) mergeList(stored, before, after *Node) (*Node, error) {
	if len(stored.Items) != len(before.Items) {
		return m.prune(after), nil
	}
	merged := stored.emptyCopy()
	merged.Items = make([]*Node, len(after.Items))
	unused, candidates := slices.Clone(stored.Items), make(map[string][]int)
	for i, item := range before.Items {
		if i < len(after.Items) && equal(item, after.Items[i]) &&
			bytes.Equal(m.appendOriginals(nil, item), m.appendOriginals(nil, after.Items[i])) {
			merged.Items[i], unused[i] = unused[i], nil
		} else {
			id := m.elementID(item)
			candidates[id] = append(candidates[id], i)
		}
	}
	for i, item := range after.Items {
		if id := m.elementID(item); merged.Items[i] == nil && len(candidates[id]) > 0 {
			j := candidates[id][0]
			merged.Items[i], unused[j], candidates[id] = unused[j], nil, candidates[id][1:]
		}
	}
	for i, item := range after.Items {
		switch {
		case merged.Items[i] != nil:
		case i < len(unused) && unused[i] != nil:
			var err error
			if merged.Items[i], err = m.merge(unused[i], before.Items[i], item); err != nil {
				return nil, fmt.Errorf("element %d: %w", i, err)
			}
		default:
			merged.Items[i] = m.prune(item)
		}
	}
	return merged, nil
}

// elementID identifies a list element by its content. That includes the strings behind masks, or an
// element could receive the stored secret of another.
func (m merger) elementID(n *Node) string {
	return string(m.appendOriginals(appendJSON(nil, n), n))
}

// appendOriginals appends the original strings of n and its descendants.
func (m merger) appendOriginals(b []byte, n *Node) []byte {
	if text, ok := m.originals[n]; ok {
		b = strconv.AppendQuote(b, text)
	}
	for _, item := range n.Items {
		b = m.appendOriginals(b, item)
	}
	return b
}

// hasUnknown reports whether the stored node contains a key that the application's type does not
// have.
func (m merger) hasUnknown(stored, view *Node) bool {
	if stored == nil || view == nil || stored.Kind != view.Kind || stored.IsScalar() {
		return false
	}
	if stored.Kind == List {
		for i := range min(len(stored.Items), len(view.Items)) {
			if m.hasUnknown(stored.Items[i], view.Items[i]) {
				return true
			}
		}
		return false
	}
	for i, name := range m.fieldNames(stored, view) {
		if known := view.Get(name); known == nil || m.hasUnknown(stored.Items[i], known) {
			return true
		}
	}
	return false
}
