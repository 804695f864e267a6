package confighttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// stagedDiff is the change that a rollout makes to one path.
type stagedDiff struct {
	Path    string `json:"path"`
	Diff    string `json:"diff"`
	Created bool   `json:"created,omitempty"`
	Deleted bool   `json:"deleted,omitempty"`
	Denied  bool   `json:"denied,omitempty"` // the caller may not read the value
}

// ServeRolloutDiff serves GET /v1/config/releases/{name}/diff.
func (h *Handler) ServeRolloutDiff(w http.ResponseWriter, r *http.Request) {
	h.ifVisible(h.diffRollout)(w, r)
}

// diffRollout compares an unfinished rollout's values with the current ones. A rollout's record is
// public, but its values are not, so they are read with the caller's identities. A path that the
// caller may not read is marked, and does not hide the others.
func (h *Handler) diffRollout(ctx context.Context, r *http.Request) (any, error) {
	tree, _ := h.asCaller(r)
	record, err := rollout.Get(ctx, tree, r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	if record.State.Ended() {
		return nil, fmt.Errorf("compare the values of staged release %s: %w: its rollout has ended (%s)",
			record.Name, rollout.ErrState, record.Why)
	}

	diffs := make([]stagedDiff, min(maxDiffs, len(record.Changes)))
	err = steps.Each(len(diffs), func(i int) (err error) {
		c := record.Changes[i]
		diffs[i], err = diffStagedChange(r.Context(), tree, record, c)
		if errors.Is(err, tiers.ErrNoAuth) {
			diffs[i] = stagedDiff{Path: c.Path, Deleted: c.Deleted, Denied: true}
			return nil
		}
		return err
	})
	return struct {
		Diffs []stagedDiff `json:"diffs"`
		Count int          `json:"count"`
	}{diffs, len(record.Changes)}, err
}

// diffStagedChange returns the diff of one of a rollout's changes. It applies its own timeouts.
func diffStagedChange(
	ctx context.Context, tree tiers.Provider, record rollout.Record, c rollout.Change,
) (stagedDiff, error) {
	readCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	record.Changes = []rollout.Change{c} // ValuesOf fails if any of the paths is unreadable
	values, err := rollout.ValuesOf(readCtx, tree, &record)
	if err != nil {
		return stagedDiff{}, err
	}

	open := func(label string, raw []byte) *storedVersion {
		return &storedVersion{tier: tree.Tier(), path: c.Path, raw: raw, label: label,
			revision: tiers.Revision{Size: completeSize(c.Path, raw)}}
	}
	v := values[0]
	diff, err := diffStored(ctx, c.Path, open("current", v.Was), open("staged", v.Is))
	return stagedDiff{Path: c.Path, Diff: truncateDiff(diff), Created: v.Exists && !v.Existed,
		Deleted: c.Deleted}, err
}
