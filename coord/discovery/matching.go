package discovery

import (
	"cmp"
	"maps"
	"time"
)

// Matching restricts a watcher to the instances whose [Instance.Meta] has all the given values. The
// keys "version" and "zone" select by Instance.Version and Instance.Zone. If no instance matches,
// the watcher has none. An instance that stops matching finishes its requests, as in a drain.
//
// Lost instances are decided for the whole service, and then filtered, so they are not a last
// resort while any instance of the service is ready; see [KeptLost]. [InZone] and [Confirm]
// consider only the matching instances.
//
// Several Matching options add up. Follow fails with strata.ErrBadArguments for an empty key or
// value, a repeated key, more than 16 keys, or more than 1024 bytes of keys and values.
func Matching(meta map[string]string) Option {
	meta = maps.Clone(meta)
	return func(o *options) {
		for key, value := range meta {
			o.selectionErr = cmp.Or(o.selectionErr, o.selection.Add(key, value))
		}
	}
}

// selects reports whether i, which may be nil, matches the watcher's selection.
func (b *setBuilder) selects(i *Instance) bool {
	return i != nil && b.options.selection.Matches(i.Meta)
}

// selectsRetained reports whether the selection includes a lost instance that is still in use.
func (b *setBuilder) selectsRetained() bool {
	for _, i := range b.retained {
		if b.selects(i) {
			return true
		}
	}
	return false
}

// selectsCached reports whether the selection includes an instance from the cache file.
func (b *setBuilder) selectsCached(cached map[string][]byte) bool {
	for name, data := range cached {
		if b.selects(instanceOf(name, data, time.Time{})) {
			return true
		}
	}
	return false
}

// equivalent reports whether callers would see no difference between two successive sets.
func equivalent(was, is *Set) bool {
	sameInstances := was.all == is.all || was.Len() == 0 && is.Len() == 0
	return sameInstances && was.rule == is.rule && was.failClosed == is.failClosed
}
