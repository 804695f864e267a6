package confighttp

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

const (
	// defaultReleases is how many releases are listed, the latest first.
	defaultReleases = 50
	// shownDiffs is how many values of a release are compared, and longestDiff how much is told of
	// each, in bytes.
	shownDiffs, longestDiff = 100, 64 << 10
)

// Release is a release that was applied, in JSON. Fields may be added.
type Release struct {
	Name    string            `json:"name"`
	Message string            `json:"message,omitempty"`
	Undid   string            `json:"undid,omitempty"`  // the release that it has taken back
	Undone  string            `json:"undone,omitempty"` // the latest release that has taken it back
	Time    time.Time         `json:"time"`
	Changes []release.Changed `json:"changes"`
}

func releaseOf(r *release.Record) Release {
	return Release{Name: r.Name, Message: r.Message, Undid: r.Undid, Time: r.Time,
		Changes: append([]release.Changed{}, r.Changes...)}
}

func (h *Handler) releases(ctx context.Context, r *http.Request) (any, error) {
	most := defaultReleases
	if text := asked(r, "most"); text != "" {
		var err error
		if most, err = strconv.Atoi(text); err != nil || most < 1 {
			return nil, fmt.Errorf("%w: most=%s: want a number", tiers.ErrBadArguments, text)
		}
	}
	all, err := release.Log(ctx, h.cfg.Node)
	if err != nil {
		return nil, err
	}
	list, undone := []Release{}, make(map[string]string)
	for i := range all {
		x := releaseOf(&all[i])
		if x.Undone = undone[x.Name]; x.Undid != "" && undone[x.Undid] == "" {
			undone[x.Undid] = x.Name
		}
		if i < most {
			list = append(list, x)
		}
	}
	staged, err := h.staged(ctx)
	return struct {
		Staged   []Staged  `json:"staged"` // those that not everybody has
		Releases []Release `json:"releases"`
		Count    int       `json:"count"` // of all that the cluster remembers
	}{staged, list, len(all)}, err
}

// ReleaseDetails are a release, what it has changed, and what has changed since.
type ReleaseDetails struct {
	Release
	Who   []string `json:"who"` // the identities of who applied it
	Diffs []Diff   `json:"diffs"`
	Since []Since  `json:"since"`
}

// Diff is what a release has changed in a path.
type Diff struct {
	Path string `json:"path"`
	Diff string `json:"diff"`
}

// Since is a value that was changed after a release.
type Since struct {
	Path string `json:"path"`
	Version
}

func (h *Handler) release(ctx context.Context, r *http.Request) (any, error) {
	x, err := release.Get(ctx, h.cfg.Node, r.PathValue("name"))
	if err != nil {
		return nil, err
	}
	d := ReleaseDetails{Release: releaseOf(&x), Who: []string{}, Since: []Since{}}
	changed, err := release.Compare(ctx, h.cfg.Node, &x)
	if err != nil {
		return nil, err
	}
	for i := range changed {
		d.Since = append(d.Since, Since{changed[i].Path, VersionOf(&changed[i].Is)})
	}
	d.Diffs = make([]Diff, min(shownDiffs, len(x.Changes)))
	return d, steps.Each(len(d.Diffs), func(i int) error {
		diff, who, err := h.changed(ctx, &x.Changes[i])
		if i == 0 {
			d.Who = who
		}
		d.Diffs[i] = Diff{x.Changes[i].Path, diff}
		return err
	})
}

// changed tells how a release has changed a path, as far as its versions are kept, and who did it.
func (h *Handler) changed(
	ctx context.Context, c *release.Changed,
) (diff string, who []string, err error) {
	var was, is []byte
	var made tiers.Revision
	if c.Before != release.None {
		was, _, err = config.At(ctx, h.cfg.Node, c.Path, c.Before)
	}
	if err == nil && c.After != release.None {
		is, made, err = config.At(ctx, h.cfg.Node, c.Path, c.After)
	}
	who = VersionOf(&made).Who
	switch {
	case errors.Is(err, tiers.ErrNoRevision), errors.Is(err, tiers.ErrNoHistory),
		errors.Is(err, tiers.ErrNoNode):
		return "no diff is available: the versions are no longer retained\n", who, nil
	case err != nil:
		return "", who, err
	}
	diff = config.Diff(fmt.Sprint("version ", c.Before), fmt.Sprint("version ", c.After), was, is)
	if len(diff) > longestDiff {
		diff = strings.ToValidUTF8(diff[:longestDiff], "") + "\n...\n"
	}
	return diff, who, nil
}

// rollbackRelease answers with the release that takes another one back. A staged one that not
// everybody has takes itself back.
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
