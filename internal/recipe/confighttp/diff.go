package confighttp

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/tiers"
)

// Difference is the response of GET /v1/config/diff.
type Difference struct {
	Path string `json:"path"`
	From int64  `json:"from"`
	To   int64  `json:"to"`
	Diff string `json:"diff"` // a unified diff, or a summary if the data is binary
}

// ServeDiff serves GET /v1/config/diff.
func (h *Handler) ServeDiff(w http.ResponseWriter, r *http.Request) { jsonHandler(h.diff)(w, r) }

func (h *Handler) diff(ctx context.Context, r *http.Request) (any, error) {
	d := Difference{Path: httpinput.Param(r, "path")}
	var err error
	if d.From, err = h.versionParam(ctx, r, d.Path, "from", 1); err != nil {
		return nil, err
	}
	if d.To, err = h.versionParam(ctx, r, d.Path, "to", 0); err != nil {
		return nil, err
	}
	d.Diff, _, err = h.diffVersions(r.Context(), d.Path, d.From, d.To)
	return d, err
}

// diffVersions returns the config.Diff of two versions, and the metadata of the second. The version
// release.None is empty. diffVersions applies its own timeouts.
func (h *Handler) diffVersions(
	ctx context.Context, path string, from, to int64,
) (diff string, revision tiers.Revision, err error) {
	var pair [2]storedVersion
	for i, number := range []int64{from, to} {
		if number == release.None {
			pair[i].revision.Number = number
		} else if pair[i], err = h.openVersion(ctx, path, number); err != nil {
			return "", tiers.Revision{}, err
		}
		pair[i].label = fmt.Sprint("version ", pair[i].revision.Number)
	}
	diff, err = diffStored(ctx, path, &pair[0], &pair[1])
	return diff, pair[1].revision, err
}

// diffStored returns the config.Diff of two values of path. It applies its own timeouts.
func diffStored(ctx context.Context, path string, from, to *storedVersion) (diff string, err error) {
	compare := diffInMemory
	if from.revision.Size+to.revision.Size > versions.MaxDiffBytes {
		compare = diffStreams
	}
	err = whileProgressing(ctx, path, func(ctx context.Context) (err error) {
		diff, err = compare(ctx, from, to)
		return err
	})
	return diff, err
}

func diffInMemory(ctx context.Context, from, to *storedVersion) (string, error) {
	a, err := from.read(ctx)
	if err != nil {
		return "", err
	}
	b, err := to.read(ctx)
	if err != nil {
		return "", err
	}
	return config.Diff(from.label, to.label, a, b), nil
}

// diffStreams compares two values while it fetches them.
func diffStreams(ctx context.Context, from, to *storedVersion) (string, error) {
	var fetches sync.WaitGroup
	defer fetches.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var inputs []versions.Input
	for _, v := range []*storedVersion{from, to} {
		r, w := io.Pipe()
		defer r.Close()
		fetches.Go(func() { _ = w.CloseWithError(v.copyTo(ctx, w)) })
		inputs = append(inputs, versions.Input{Name: v.label, Size: v.revision.Size, Data: r})
	}
	return versions.Summarize(inputs[0], inputs[1])
}
