package disk

import (
	"iter"
	"maps"
	"slices"
)

// Paths yields the root paths of the stored subtrees, reading each file's header on demand. It
// skips unreadable files.
func (d *Disk) Paths() iter.Seq[string] {
	return func(yield func(string) bool) {
		if d == nil {
			return
		}
		d.mu.Lock()
		names := slices.Sorted(maps.Keys(d.files))
		d.mu.Unlock()
		for _, name := range names {
			var h header
			_, err := d.readOrigin(name, func(r *reader) error { return r.block(&h) })
			if err == nil && !yield(h.Note.Path) {
				return
			}
		}
	}
}
