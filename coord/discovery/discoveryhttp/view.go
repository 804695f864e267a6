package discoveryhttp

import (
	"iter"
	"net/http"
	"strings"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/internal/selection"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// view is the part of a service that a request selects. All views of a service filter the sets of
// one shared watcher, so a selection costs the cluster nothing.
type view struct {
	service   string
	selection selection.Selection // empty for the whole service
}

// parseView returns the view of a service that the request's meta parameters select.
func parseView(r *http.Request, service string) (view, error) {
	v := view{service: service, selection: make(selection.Selection)}
	for _, pair := range r.URL.Query()["meta"] {
		key, value, _ := strings.Cut(pair, "=")
		if err := v.selection.Add(key, value); err != nil {
			return view{}, httpjson.BadRequest("invalid parameter meta=KEY=VALUE: %v", err)
		}
	}
	return v, nil
}

// viewKey identifies a view in caches.
type viewKey struct{ service, selection string }

func (v view) key() viewKey { return viewKey{v.service, v.selection.String()} }

// instances yields the selected instances of s, sorted by ID.
func (v view) instances(s *discovery.Set) iter.Seq[*discovery.Instance] {
	return func(yield func(*discovery.Instance) bool) {
		for i := range s.All() {
			if v.selection.Matches(i.Meta) && !yield(i) {
				return
			}
		}
	}
}

// rule returns the rule of the selected instances. A last resort that includes none of them does
// not concern the view.
func (v view) rule(s *discovery.Set) discovery.Rule {
	if s.Rule() != discovery.KeptLost {
		return s.Rule()
	}
	for i := range v.instances(s) {
		if i.Retained() || i.State == discovery.Unreachable && i.Ready() {
			return discovery.KeptLost
		}
	}
	return discovery.Live
}

// filter returns the effect on the view of change c to the set previous. An instance that starts or
// stops matching is added or removed.
func (v view) filter(previous *discovery.Set, c *discovery.Change) *discovery.Change {
	selected := &discovery.Change{Set: c.Set}
	for _, changed := range [][]*discovery.Instance{c.Added, c.Updated, c.Removed} {
		for _, i := range changed {
			was, is := previous.Get(i.ID), c.Set.Get(i.ID)
			matched := was != nil && v.selection.Matches(was.Meta)
			matches := is != nil && v.selection.Matches(is.Meta)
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
