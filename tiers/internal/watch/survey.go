package watch

// Area is a set of watched paths. For those in Below, everything below them is watched too.
type Area struct{ Paths, Below []string }

// Empty reports whether nothing is watched.
func (a *Area) Empty() bool { return len(a.Paths)+len(a.Below) == 0 }

// survey notes watches that are armed while a caller goes through the watched paths.
type survey struct {
	on  bool
	new Area
}

func (s *survey) record(path string, has scopes) {
	switch {
	case !s.on:
	case has&recursive != 0:
		s.new.Below = append(s.new.Below, path)
	default:
		s.new.Paths = append(s.new.Paths, path)
	}
}

// Survey returns the watched paths, each once, in no order. From then on, new watches are noted for
// Surveyed. There can be one survey at a time.
func (h *Hub) Survey() Area {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.survey = survey{on: true}
	var a Area
	for path, p := range h.byPath {
		if p.recursive > 0 {
			a.Below = append(a.Below, path)
		} else {
			a.Paths = append(a.Paths, path)
		}
	}
	return a
}

// Surveyed returns the paths that were armed since Survey, or since the last call. end ends the
// survey.
func (h *Hub) Surveyed(end bool) Area {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.survey.new
	h.survey = survey{on: !end}
	return a
}
