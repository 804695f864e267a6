package eventual

import (
	"iter"

	"github.com/strata-coord/strata/tiers"
)

// Scans implements [tiers.Scanner].
func (t *Tier) Scans(string) bool { return true }

// scanSource implements tiers.ScanSource. Its caller must hold view.mu.
type scanSource struct{ v *view }

func (s scanSource) ReadZnode(q *tiers.Query, a *tiers.View) error {
	if err := s.v.readLocked(q, a); err != nil {
		return &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return nil
}

func (s scanSource) Names(dir, from string) (iter.Seq[string], error) {
	m := s.v.znodes[dir].ext
	return m.order.From(m.kids, from), nil
}
