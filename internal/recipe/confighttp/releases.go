package confighttp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

const (
	// defaultReleases is the default number of releases in a listing.
	defaultReleases = 50
	// A release's details include diffs for at most maxDiffs values, each truncated to maxDiffSize
	// bytes.
	maxDiffs, maxDiffSize = 100, 64 << 10
)

// Release is the JSON form of an applied release. Fields may be added.
type Release struct {
	Name    string `json:"name"`
	Message string `json:"message,omitempty"`
	Undid   string `json:"undid,omitempty"` // the release that this one rolled back
	// Undone names the rollback that last reverted this release. It is empty if there is none, or
	// if a later rollback has restored the release's values.
	Undone  string            `json:"undone,omitempty"`
	Time    time.Time         `json:"time"`
	Changes []release.Changed `json:"changes"`
}

func releaseOf(r *release.Record) Release {
	return Release{Name: r.Name, Message: r.Message, Undid: r.Undid, Time: r.Time,
		Changes: append([]release.Changed{}, r.Changes...)}
}

// lineageOf returns the lineage of a result of [release.Log].
func lineageOf(log []release.Record) *revert.Lineage {
	lineage := new(revert.Lineage)
	for _, r := range slices.Backward(log) {
		lineage.Add(r.Name, r.Undid)
	}
	return lineage
}

// ServeReleases serves GET /v1/config/releases.
func (h *Handler) ServeReleases(w http.ResponseWriter, r *http.Request) {
	jsonHandler(h.releases)(w, r)
}

func (h *Handler) releases(ctx context.Context, r *http.Request) (any, error) {
	limit := defaultReleases
	if text := httpinput.Param(r, "most"); text != "" {
		var err error
		if limit, err = strconv.Atoi(text); err != nil || limit < 1 {
			return nil, fmt.Errorf("%w: most=%s: want a number", tiers.ErrBadArguments, text)
		}
	}
	all, err := release.Log(ctx, h.cfg.Node)
	if err != nil {
		return nil, err
	}
	visible := h.visibilityFor(r)
	all = slices.DeleteFunc(all, func(x release.Record) bool { return visible.hidesRelease(ctx, &x) })
	lineage := lineageOf(all)
	list := []Release{}
	for i := range min(limit, len(all)) {
		x := releaseOf(&all[i])
		x.Undone = lineage.UndoneBy(x.Name)
		list = append(list, x)
	}
	staged, err := h.staged(ctx, visible)
	return struct {
		Staged   []Staged  `json:"staged"` // rollouts that have not reached all hosts
		Releases []Release `json:"releases"`
		Count    int       `json:"count"` // total number of retained releases
	}{staged, list, len(all)}, cmp.Or(err, visible.err)
}

// ReleaseDetails describes a release, its changes and any later changes to the same values.
type ReleaseDetails struct {
	Release
	Who   []string `json:"who"` // identities of the client that applied the release
	Diffs []Diff   `json:"diffs"`
	Since []Since  `json:"since"`
}

// Diff is the change that a release made to one path, as a unified diff.
type Diff struct {
	Path string `json:"path"`
	Diff string `json:"diff"`
}

// Since describes a value that was modified again after a release wrote it, and gives its current
// version.
type Since struct {
	Path string `json:"path"`
	Version
}

// ServeRelease serves GET /v1/config/releases/{name}.
func (h *Handler) ServeRelease(w http.ResponseWriter, r *http.Request) { h.ifVisible(h.release)(w, r) }

func (h *Handler) release(ctx context.Context, r *http.Request) (any, error) {
	x, err := release.Get(ctx, h.cfg.Node, r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	d := ReleaseDetails{Release: releaseOf(&x), Who: []string{}, Since: []Since{}}
	all, err := release.Log(ctx, h.cfg.Node)
	if err != nil {
		return nil, err
	}
	d.Undone = lineageOf(all).UndoneBy(x.Name)

	changed, err := release.Compare(ctx, h.cfg.Node, &x)
	if err != nil {
		return nil, err
	}
	for i := range changed {
		d.Since = append(d.Since, Since{changed[i].Path, VersionOf(&changed[i].Is)})
	}
	d.Diffs = make([]Diff, min(maxDiffs, len(x.Changes)))
	return d, steps.Each(len(d.Diffs), func(i int) error {
		diff, authors, err := h.diffChange(r.Context(), &x.Changes[i])
		if i == 0 {
			d.Who = authors
		}
		d.Diffs[i] = Diff{x.Changes[i].Path, diff}
		return err
	})
}

// diffChange returns the diff of one change in a release and the identities of its writer. If the
// versions are no longer retained, the diff is a message that says so.
func (h *Handler) diffChange(
	ctx context.Context, c *release.Changed,
) (diff string, authors []string, err error) {
	diff, made, err := h.diffVersions(ctx, c.Path, c.Before, c.After)
	authors = VersionOf(&made).Who
	switch {
	case errors.Is(err, tiers.ErrNoRevision), errors.Is(err, tiers.ErrNoHistory),
		errors.Is(err, tiers.ErrNoNode):
		return "no diff is available: the versions are no longer retained\n", authors, nil
	case err != nil:
		return "", authors, err
	}
	return truncateDiff(diff), authors, nil
}

// truncateDiff limits a diff to maxDiffSize bytes. The console recognizes the final line "...".
func truncateDiff(diff string) string {
	if len(diff) > maxDiffSize {
		return strings.ToValidUTF8(diff[:maxDiffSize], "") + "\n...\n"
	}
	return diff
}

// ServeReleaseRollback serves PUT /v1/config/releases/{name}/rollback.
func (h *Handler) ServeReleaseRollback(w http.ResponseWriter, r *http.Request) {
	h.ifVisible(h.rollbackRelease)(w, r)
}

// rollbackRelease rolls back a configuration release by applying a new release that restores the
// old values, and returns the new release. If the release is still being rolled out, the rollout is
// withdrawn instead.
func (h *Handler) rollbackRelease(ctx context.Context, r *http.Request) (any, error) {
	if x, done, err := h.withdraw(ctx, r); done || err != nil {
		return x, err
	}
	p, err := release.Undo(ctx, h.cfg.Node, r.PathValue("name"), h.cfg.Caller(r)...)
	if err != nil {
		return nil, err
	}
	x, err := p.Apply(ctx)
	return releaseOf(&x), err
}
