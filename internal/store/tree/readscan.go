package tree

import (
	"iter"

	"github.com/strata-coord/strata/tiers"
)

// scanSource implements tiers.ScanSource. Its caller must hold Tree.mu.
type scanSource struct{ t *Tree }

func (s scanSource) ReadZnode(q *tiers.Query, v *tiers.View) error {
	_, err := s.t.readZnode(q, v)
	return err
}

func (s scanSource) Names(dir, from string) (iter.Seq[string], error) {
	c := s.t.znode(dir).kids
	return c.order.From(&c.names, from), nil
}
