package rollout

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/tiers"
)

// describe returns the text of err for a rollout's Record, which every client can read. Validation
// errors quote values, and conflicts quote their history, so both are redacted unless the release's
// values are public.
func (s *Steerer) describe(ctx context.Context, t *stepState, err error) string {
	var changed *release.ChangedError
	var op *tiers.OpError
	switch {
	case t.entry.IsPublic(ctx, s.root.Tier()):
	case errors.As(err, &changed):
		var paths []string
		for _, d := range changed.Changes {
			paths = append(paths, d.Path)
		}
		return "values have changed since the release began: " + strings.Join(paths, ", ")
	case errors.Is(err, tiers.ErrBadValue) && errors.As(err, &op):
		return "a validation rule rejects the staged value of " + op.Path + stage.Redacted
	case errors.Is(err, tiers.ErrBadValue):
		return "a validation rule rejects a staged value" + stage.Redacted
	}
	return err.Error()
}

// redactReports overwrites failure reports that could disclose ACL-protected values. Applications
// built with Strata 0.2.0 do not redact their own reports.
func (s *Steerer) redactReports(ctx context.Context, t *stepState) error {
	tier, dir := s.root.Tier(), stage.ReportsPath+"/"+t.record.Name
	names, err := listChildren(ctx, tier, dir)
	if err != nil {
		return err
	}
	public := sync.OnceValue(func() bool { return t.entry.IsPublic(ctx, tier) })
	for _, name := range names {
		if _, mark, _ := stage.ParseReport(name); mark != stage.DoesBad || t.redacted[name] {
			continue
		}
		v, err := tier.Read(ctx, tiers.Query{Path: dir + "/" + name, Want: tiers.WantData})
		if err == nil && !strings.HasSuffix(string(v.Data), stage.Redacted) && !public() {
			_, err = tiers.Do(ctx, tier, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetData,
				Path: dir + "/" + name, Data: []byte(stage.Rejected), Version: tiers.AnyVersion}}})
		}
		if err != nil && !errors.Is(err, tiers.ErrNoNode) {
			return err
		}
		t.redacted[name] = true
	}
	return nil
}
