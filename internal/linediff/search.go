package linediff

const (
	// The budget of a search is stepsPerLine for each line, up to maxSteps. A step tries one edit or
	// compares one pair of lines.
	stepsPerLine = 512
	maxSteps     = 32 << 20
	// maxEdits limits the edits of a round, and thereby its table to 8 MiB.
	maxEdits = 2048
	// minEdits is how many edits a round tries after the budget is spent.
	minEdits = 16
)

// point is the position before line x of the first text and line y of the second.
type point struct{ x, y int }

// search finds common lines with the greedy algorithm from Myers's "An O(ND) Difference Algorithm
// and Its Variations". An edit deletes or inserts one line. For 0, 1, 2 and more edits, the
// algorithm computes how far into the texts each combination of deletions and insertions can lead,
// until one reaches their end.
//
// That takes quadratic time for dissimilar texts, so the search runs in rounds. A round that
// reaches its limit accepts the path that has led furthest, and the next round starts there. With d
// edits, a round takes O(d) steps for each line that it advances. The total is therefore the budget
// plus O(minEdits) for each line. If one round suffices, the result is optimal.
type search struct {
	a, b         []lineID
	keptA, keptB []bool // the lines that are matched
	matches      int
	approximate  bool // a round has reached its limit
	budget       int  // the remaining steps; negative once they are spent

	// reach holds, for each path of the current round, the number of lines of a that it consumes,
	// or -1 if it would leave the texts. It is indexed by path.index.
	reach []int32
}

// path stands for the furthest path with so many edits, of which so many are deletions.
type path struct{ edits, deletions int }

func (p path) index() int { return p.edits*(p.edits+1)/2 + p.deletions }

// y returns the lines of b that the path has consumed, after its last edit and x lines of a.
func (p path) y(x int) int { return x + p.edits - 2*p.deletions }

// align matches the lines at the anchors, which must be ascending, and searches between them.
func align(a, b []lineID, anchors []point) *search {
	s := &search{
		a: a, b: b, keptA: make([]bool, len(a)), keptB: make([]bool, len(b)),
		budget: min(len(a)+len(b), maxSteps/stepsPerLine) * stepsPerLine,
	}
	var start point
	for _, anchor := range anchors {
		s.alignRange(start, anchor)
		s.match(anchor)
		start = point{anchor.x + 1, anchor.y + 1}
	}
	s.alignRange(start, point{len(a), len(b)})
	return s
}

func (s *search) match(p point) {
	s.keptA[p.x], s.keptB[p.y] = true, true
	s.matches++
}

func (s *search) alignRange(start, end point) {
	// Match both ends first, so that a single block of any length needs no search.
	remains := func() bool { return start.x < end.x && start.y < end.y }
	for remains() && s.a[start.x] == s.b[start.y] {
		s.match(start)
		start = point{start.x + 1, start.y + 1}
	}
	for remains() && s.a[end.x-1] == s.b[end.y-1] {
		end = point{end.x - 1, end.y - 1}
		s.match(end)
	}

	for remains() {
		start = s.accept(start, s.explore(s.a[start.x:end.x], s.b[start.y:end.y]))
	}
}

// explore runs one round, and returns the path that consumes the most lines.
func (s *search) explore(a, b []lineID) (best path) {
	s.reach = s.reach[:0]
	furthest := 0
	for edits := 0; ; edits++ {
		for deletions := range edits + 1 {
			if edits > maxEdits || edits > minEdits && s.budget < 0 {
				s.approximate = true
				return best
			}
			s.budget--
			p := path{edits, deletions}
			_, x := s.lastEdit(p)
			y := p.y(x)
			if x < 0 || x > len(a) || y > len(b) {
				s.reach = append(s.reach, -1)
				continue
			}

			for x < len(a) && y < len(b) && a[x] == b[y] {
				x, y = x+1, y+1
				s.budget--
			}
			s.reach = append(s.reach, int32(x))
			if x+y > furthest {
				best, furthest = p, x+y
			}
			if furthest == len(a)+len(b) {
				return best
			}
		}
	}
}

// lastEdit returns the path that p extends by one edit, and the lines of a that are consumed after
// that edit. If p can extend no path, x is -1.
func (s *search) lastEdit(p path) (previous path, x int) {
	if p.edits == 0 {
		return p, 0
	}
	x = -1
	if p.deletions < p.edits { // an insertion
		previous = path{p.edits - 1, p.deletions}
		x = int(s.reach[previous.index()])
	}
	if p.deletions > 0 {
		other := path{p.edits - 1, p.deletions - 1}
		if reach := int(s.reach[other.index()]); reach >= max(x, 0) {
			previous, x = other, reach+1
		}
	}
	return previous, x
}

// accept matches the common lines on a path of the round that began at start, and returns its end.
func (s *search) accept(start point, p path) point {
	at := func(x int) point { return point{start.x + x, start.y + p.y(x)} }
	end := at(int(s.reach[p.index()]))
	for {
		previous, x := s.lastEdit(p)
		for ; x < int(s.reach[p.index()]); x++ {
			s.match(at(x))
		}
		if p.edits == 0 {
			return end
		}
		p = previous
	}
}
