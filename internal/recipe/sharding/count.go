package sharding

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"

	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

func (l *Lists) countPath() string { return l.Path + "/count" }

func (l *Lists) mismatch(theirs string) error {
	return fmt.Errorf("%w: this member has %d shards, but the running members have %.20s: stop all members before changing the count", ErrMismatch, l.Count, theirs)
}

// verify checks the stored shard count, and pins it with an ephemeral child until release is
// called. A count without children is replaced, because applications can change the count of a
// lock.Shards by restarting all members.
func (l *Lists) verify(ctx context.Context, s *session.Session) (release func(), err error) {
	t := steps.Consistent(s.Tier())
	view, err := t.Read(ctx, tiers.Query{Path: TablePath(l.Path), Want: tiers.WantData})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return nil, err
	}
	if _, err := DecodeSpec(view.Data); err == nil {
		return nil, fmt.Errorf("%w: the path is used by package shard", ErrMismatch)
	}
	pin := &ephemeral{session: s, path: l.countPath() + "/" + rand.Text()}
	for pinned := false; ; {
		// Read the stored shard count again after creating this member's ephemeral child (the pin).
		// Until that child exists, another member can replace the count.
		view, err := t.Read(ctx, tiers.Query{Path: l.countPath(), Want: tiers.WantData})
		matches := err == nil && string(view.Data) == strconv.Itoa(l.Count)
		switch {
		case matches && pinned:
			return pin.remove, nil
		case matches:
			err = pin.create(ctx, nil)
			pinned = err == nil
		case err == nil && view.Stat.NumChildren > 0:
			err = l.mismatch(string(view.Data))
		case err == nil || errors.Is(err, tiers.ErrNoNode):
			err = l.storeCount(ctx, t, err == nil)
		}
		raced := errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNotEmpty)
		if err != nil && !raced {
			pin.remove()
			return nil, err
		}
	}
}

// storeCount creates the znode that stores the shard count. If replace is set, it first deletes the
// previous one, which fails while a running member has an ephemeral child there.
func (l *Lists) storeCount(ctx context.Context, t tiers.Tier, replace bool) error {
	if replace {
		ops := []tiers.Op{deleteOp(l.countPath())}
		if _, err := tiers.Do(ctx, t, tiers.Txn{Ops: ops}); err != nil {
			return err
		}
	}
	return steps.EnsureShared(ctx, t, l.countPath(), []byte(strconv.Itoa(l.Count)))
}
