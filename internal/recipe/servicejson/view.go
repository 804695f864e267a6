package servicejson

import (
	"iter"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/selection"
)

// View is the part of a service that a request selects. All views of a service filter the sets of
// one shared watcher, so a selection costs the cluster nothing.
type View struct {
	Service   string
	Selection selection.Selection // empty for the whole service
}

// Instances yields the selected instances of s, sorted by ID.
func (v View) Instances(s *discovery.Set) iter.Seq[*discovery.Instance] {
	return func(yield func(*discovery.Instance) bool) {
		for i := range s.All() {
			if v.Selection.Matches(i.Meta) && !yield(i) {
				return
			}
		}
	}
}

// rule returns the rule of the selected instances. A last resort that includes none of them does
// not concern the view.
func (v View) rule(s *discovery.Set) discovery.Rule {
	if s.Rule() != discovery.KeptLost {
		return s.Rule()
	}
	for i := range v.Instances(s) {
		if i.Retained() || i.State == discovery.Unreachable && i.Ready() {
			return discovery.KeptLost
		}
	}
	return discovery.Live
}

// filter returns the effect on the view of change c to the set previous. An instance that starts or
// stops matching is added or removed.
func (v View) filter(previous *discovery.Set, c *discovery.Change) *discovery.Change {
	selected := &discovery.Change{Set: c.Set}
	for _, changed := range [][]*discovery.Instance{c.Added, c.Updated, c.Removed} {
		for _, i := range changed {
			was, is := previous.Get(i.ID), c.Set.Get(i.ID)
			matched := was != nil && v.Selection.Matches(was.Meta)
			matches := is != nil && v.Selection.Matches(is.Meta)
			switch {
			case matched && matches:
				selected.Updated = append(selected.Updated, is)
			case matched:
				selected.Removed = append(selected.Removed, was)
			case matches:
				selected.Added = append(selected.Added, is)
			}
		}
	}
	return selected
}
