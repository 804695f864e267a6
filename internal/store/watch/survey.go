package watch

// Area is a set of watched paths. The paths in Below are watched together with all of their
// descendants.
type Area struct{ Paths, Below []string }

// Empty reports whether the area contains no paths.
func (a *Area) Empty() bool { return len(a.Paths)+len(a.Below) == 0 }

// survey records the watches that are added while a caller processes the result of Hub.Survey.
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

// Survey returns all watched paths, without duplicates and in no particular order, and starts to
// record new watches for Surveyed. Only one survey can be active at a time.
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

// Surveyed returns the paths on which watches were added since Survey or the previous call. Passing
// true also ends the recording that Survey started.
func (h *Hub) Surveyed(end bool) Area {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.survey.new
	h.survey = survey{on: !end}
	return a
}
