package rollout

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// readersWait is how long to wait for the controller to let the readers of a protected znode read
// its staged value, which nobody can read at first.
const readersWait = 5 * time.Second

// Find returns the unfinished rollout that the same release and How have started, or [ErrNoRollout]
// if there is none. It writes nothing.
//
// Find considers only the rollout with the release's name, and fails like [Begin] with
// release.ErrNameTaken or release.ErrNothing. If the release was rolled back, the error also matches
// [ErrState].
func Find(ctx context.Context, t Tree, r release.Release, how How) (Record, error) {
	if r.Name == "" {
		return Record{}, fmt.Errorf("%w: a staged release needs a name", tiers.ErrBadArguments)
	}
	if err := how.check(); err != nil {
		return Record{}, err
	}
	switch found, err := findRepeated(ctx, t, r, &how); {
	case err != nil:
		return Record{}, fmt.Errorf("release %s: %w", r.Name, err)
	case found == nil:
		return Record{}, ErrNoRollout
	default:
		return *found, nil
	}
}

// findRepeated returns the unfinished rollout that the same release and How have started. It
// returns nil if no rollout has the release's name, release.ErrNothing if the same rollout has
// completed, and release.ErrNameTaken for any other rollout of that name.
//
// It compares the values themselves. A digest in the Record would be simpler, but every client can
// read the Record, and could test guesses of a protected value against it.
func findRepeated(ctx context.Context, t Tree, r release.Release, how *How) (*Record, error) {
	var backoff retry.Backoff
	for begun := time.Now(); ; {
		record, err := Get(ctx, t, r.Name)
		switch {
		case errors.Is(err, ErrNoRollout):
			return nil, nil
		case err != nil:
			return nil, err
		case record.State == Back:
			return nil, rolledBackError(record.Why)
		case record.Message != r.Message || !record.How.equal(how):
			return nil, fmt.Errorf("its rollout has other stages, conditions or another message: %w", release.ErrNameTaken)
		}
		same, err := record.hasChanges(ctx, t, r)
		switch {
		case same && record.State == Released:
			return nil, release.ErrNothing
		case same:
			return &record, nil
		case errors.Is(err, tiers.ErrNoAuth) && time.Since(begun) < readersWait && backoff.Wait(ctx) == nil:
			continue
		}
		if now, err := Get(ctx, t, r.Name); err == nil && now.State.Ended() && !record.State.Ended() {
			continue // the rollout ended during the comparison
		}
		if err != nil {
			return nil, fmt.Errorf("compare it with the rollout of the same name: %w", err)
		}
		if record.State == Released {
			return nil, explainCompleted(ctx, t, r.Name)
		}
		return nil, fmt.Errorf("its rollout has other changes: %w", release.ErrNameTaken)
	}
}

// explainCompleted returns the error for a release that differs from the current values, and whose
// name belongs to a completed rollout.
func explainCompleted(ctx context.Context, t Tree, name string) error {
	applied, err := release.Log(ctx, t)
	if err != nil {
		return err
	}
	var lineage revert.Lineage
	for _, r := range slices.Backward(applied) {
		lineage.Add(r.Name, r.Undid)
	}
	if rollback := lineage.UndoneBy(name); rollback != "" {
		return rolledBackError("undone by release " + rollback)
	}
	return fmt.Errorf("its rollout has completed with other changes, or the values have changed since: %w", release.ErrNameTaken)
}

// rolledBackError holds the reason for the rollback of a release that is applied again. It omits
// the advice of release.ErrNameTaken, because another name would deliver the faulty release.
type rolledBackError string

func (e rolledBackError) Error() string {
	return "it was rolled back, and is not delivered again: " + string(e)
}

func (rolledBackError) Unwrap() []error { return []error{release.ErrNameTaken, ErrState} }

func (h *How) equal(other *How) bool {
	sameStage := func(a, b Stage) bool { return a.String() == b.String() }
	return h.For == other.For && slices.EqualFunc(h.Stages, other.Stages, sameStage) &&
		slices.Equal(h.While, other.While) && slices.Equal(h.Services, other.Services)
}

// hasChanges reports whether the rollout makes, or has made, exactly the changes of a release.
func (r *Record) hasChanges(ctx context.Context, t Tree, of release.Release) (bool, error) {
	staged := make(map[string]Change, len(r.Changes))
	for _, c := range r.Changes {
		staged[c.Path] = c
	}
	of.Changes = slices.Clone(of.Changes)
	matched := 0
	for i, c := range of.Changes {
		own, ok := staged[c.Path]
		if !ok {
			continue
		}
		if own.Deleted != c.Delete || c.Base != nil && !own.startedFrom(*c.Base) {
			return false, nil
		}
		of.Changes[i].Base = nil // the rollout itself adds versions
		matched++
	}
	if matched != len(staged) {
		return false, nil
	}

	p, err := release.Prepare(ctx, t, of)
	if err != nil {
		return false, err
	}
	if r.State == Released {
		return p.Changes() == 0, nil
	}

	// The rollout must stage exactly the values that differ from the current ones.
	for i := range p.Steps {
		s := &p.Steps[i]
		if _, ok := staged[s.Path]; ok == s.Same() {
			return false, nil
		}
		if s.Same() || s.Delete {
			continue
		}
		if same, err := r.hasStagedValue(ctx, tiers.As(t.Tier(), of.As...), s); !same {
			return false, err
		}
	}
	return true, nil
}

// startedFrom reports whether the path had the given version before the rollout began. Staging adds
// a version to a protected value that exists.
func (c *Change) startedFrom(version int64) bool {
	return c.Base == version || c.Protected && c.Base == version+1
}

// hasStagedValue reports whether the canaries receive the value of s.
func (r *Record) hasStagedValue(ctx context.Context, t tiers.Tier, s *release.Step) (bool, error) {
	v, err := t.Read(ctx,
		tiers.Query{Path: stage.ValuePath(r.Name, s.Path), Want: tiers.WantData, Fresh: true})
	if err != nil {
		return false, err
	}
	if bytes.Equal(v.Data, s.Value) {
		return true, nil
	}
	if size, chunked := large.Size(s.Path, v.Data); !chunked || size != int64(len(s.Value)) {
		return false, nil
	}
	return large.Same(ctx, t, s.Path, v.Data, bytes.NewReader(s.Value), int64(len(s.Value)))
}
