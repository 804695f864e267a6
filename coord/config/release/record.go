package release

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

const (
	recordsPath = stage.ReleasesPath
	// keptRecords is the number of recent release records that the cluster retains.
	keptRecords = 1000
)

func recordPath(name string) string { return recordsPath + "/" + name }

func rolloutPath(name string) string { return stage.RolloutsPath + "/" + name }

// Record is the stored description of an applied release.
type Record struct {
	ID      string    `json:"id"` // random ID of the Apply call
	Name    string    `json:"name"`
	Message string    `json:"message,omitempty"`
	Undid   string    `json:"undid,omitempty"` // name of the release that this one rolled back
	Time    time.Time `json:"-"`               // commit time
	Changes []Changed `json:"changes"`         // omits unchanged paths

	zxid tiers.Zxid
}

// Changed summarizes how a release changed one path.
type Changed struct {
	Path    string `json:"path"`
	Before  int64  `json:"before"` // the Number of a tiers.Revision, or None
	After   int64  `json:"after"`
	Created bool   `json:"created,omitempty"`
	Deleted bool   `json:"deleted,omitempty"`
	Forgets bool   `json:"forgets,omitempty"` // see Step.Forgets
}

func timeOf(s *tiers.Stat) time.Time { return time.UnixMilli(s.Ctime).UTC() }

// errMalformed marks a znode below recordsPath that Apply did not write.
var errMalformed = errors.New("the stored record of the release is malformed")

// decode parses and validates the stored Record of the named release.
func decode(name string, text []byte, stat *tiers.Stat) (r Record, err error) {
	if err := json.Unmarshal(text, &r); err != nil {
		return Record{}, fmt.Errorf("%w: %w", errMalformed, err)
	}
	described := Release{Name: r.Name}
	for _, c := range r.Changes {
		described.Changes = append(described.Changes, Change{Path: c.Path})
	}
	if r.Name != name || described.check() != nil {
		return Record{}, fmt.Errorf("%w: the release has an invalid name or invalid paths", errMalformed)
	}
	r.Time, r.zxid = timeOf(stat), stat.Czxid
	return r, nil
}

func read(ctx context.Context, t tiers.Tier, name string) (r Record, err error) {
	if err := checkName(name); err != nil {
		return r, err
	}
	v, err := t.Read(ctx, tiers.Query{Path: recordPath(name), Want: tiers.WantData, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return r, fmt.Errorf("release %s: %w", name, ErrNoRelease)
	}
	if err == nil {
		r, err = decode(name, v.Data, &v.Stat)
	} else if errors.Is(err, tiers.ErrNoAuth) { // Apply writes world-readable records.
		err = fmt.Errorf("%w: %w", errMalformed, err)
	}
	if err != nil {
		return r, fmt.Errorf("release %s: %w", name, err)
	}
	return r, nil
}

// ErrNoRelease indicates that there is no record of a release with the given name.
var ErrNoRelease = ctxerr.NewResult("no such release")

// Get returns the record of the named release, or [ErrNoRelease] if there is none.
func Get(ctx context.Context, t Tree, name string) (Record, error) {
	return read(ctx, t.Tier(), name)
}

// Log is like [List], but does not return the number of skipped records.
func Log(ctx context.Context, t Tree) (all []Record, err error) {
	all, _, err = List(ctx, t)
	return all, err
}

// List returns the retained release records, newest first, and the number of records that it
// skipped because they are malformed or unreadable.
func List(ctx context.Context, t Tree) (all []Record, skipped int, err error) {
	v, err := t.Tier().Read(ctx,
		tiers.Query{Path: recordsPath, Want: tiers.WantChildren, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, 0, nil
	} else if err != nil {
		return nil, 0, fmt.Errorf("list releases: %w", err)
	}
	all = make([]Record, len(v.Children))
	err = steps.Each(len(all), func(i int) (err error) {
		if checkName(v.Children[i]) != nil {
			return nil
		}
		all[i], err = Get(ctx, t, v.Children[i])
		if errors.Is(err, errMalformed) || errors.Is(err, ErrNoRelease) {
			return nil
		}
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("list releases: %w", err)
	}
	all = slices.DeleteFunc(all, func(r Record) bool { return r.Name == "" })
	// After a restore from a backup, all recreated release records have the same zxid, so the zxid
	// alone cannot order them.
	slices.SortFunc(all, func(a, b Record) int {
		return cmp.Or(b.Time.Compare(a.Time), cmp.Compare(b.zxid, a.zxid))
	})
	return all, len(v.Children) - len(all), nil
}

// prune deletes the oldest records, in batches, when there are more than keptRecords. Failures are
// ignored, because the next release tries again.
func (p *Plan) prune(ctx context.Context) {
	names, err := data.Children(ctx, p, recordsPath)
	if err != nil || len(names) <= keptRecords+keptRecords/10 {
		return
	}
	all, err := Log(ctx, p)
	if err != nil {
		return
	}
	var txn tiers.Txn
	for _, r := range all[min(keptRecords, len(all)):] {
		txn.Ops = append(txn.Ops, steps.Delete(recordPath(r.Name)))
	}
	if len(txn.Ops) > 0 {
		_, _ = tiers.Do(ctx, p.tier, txn)
	}
}

// Tier implements [Tree].
func (p *Plan) Tier() tiers.Tier { return p.tier }

// Values holds the content of a path before and after a release. The fields Was and Existed
// describe the state before, and Is and Exists the state after.
type Values struct {
	Was, Is         []byte
	Existed, Exists bool
}

// ValuesOf returns the values before and after a release, in the order of r.Changes. For a value that
// is stored in chunks, it returns only the manifest that refers to them; config.At returns the
// content. It fails with tiers.ErrNoRevision if a version is no longer retained.
func ValuesOf(
	ctx context.Context, t Tree, r *Record, as ...tiers.Identity,
) ([]Values, error) {
	tier := tiers.As(t.Tier(), as...)
	all := make([]Values, len(r.Changes))
	return all, steps.Each(len(all), func(i int) (err error) {
		c, v := &r.Changes[i], &all[i]
		if v.Was, v.Existed, err = valueAt(ctx, tier, c.Path, c.Before); err == nil {
			v.Is, v.Exists, err = valueAt(ctx, tier, c.Path, c.After)
		}
		return err
	})
}

// valueAt returns the raw data of path at the given version. exists is false if the path had no
// value at that version.
func valueAt(
	ctx context.Context, t tiers.Tier, path string, number int64,
) (value []byte, exists bool, err error) {
	if number == None {
		return nil, false, nil
	}
	v, err := revert.ReadVersion(ctx, t, path, number)
	if err != nil {
		return nil, false, err
	}
	return v.Data, !v.History[0].Deleted, nil
}
