package rollout_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// repeatableInput returns a release of a plain, a protected, an unchanged and a deleted value.
func repeatableInput() (release.Release, rollout.How) {
	return release.Release{
			Name: "sale", As: []tiers.Identity{config.Digest("ann", "1")},
			Changes: []release.Change{
				{Path: "/config/a", Value: []byte("max: 2"), Base: new(int64(0))},
				{Path: "/config/secret", Value: []byte("new"), Base: new(int64(0))},
				{Path: "/config/b", Value: []byte("max: 1")},
				{Path: "/config/old", Delete: true},
			},
		},
		rollout.How{For: 10 * time.Second, Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}}
}

func TestBeginAcceptsOnlySameInputAgain(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		r, how := repeatableInput()
		f.put("/config/old", "")
		if _, err := tiers.Do(f.Context(), f.tier, tiers.Txn{Ops: []tiers.Op{{
			Kind: tiers.OpCreate, Path: "/config/secret", Data: []byte("old"),
			ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: r.As[0]}},
		}}}); err != nil {
			f.Fatal(err)
		}
		secret, err := config.Bind(f.Context(), config.On(f, config.Host{Name: "web-0"}), "/config/secret",
			config.YAML, config.WithIdentity[string](r.As[0]))
		if err != nil {
			f.Fatal(err)
		}
		defer secret.Close()
		first, err := rollout.Begin(f.Context(), f, r, how)
		if err != nil {
			f.Fatal(err)
		}
		if again, err := rollout.Begin(f.Context(), f, r, how); err != nil || again.ID != first.ID {
			f.Errorf("repeated Begin = rollout %q, %v, want %q", again.ID, err, first.ID)
		}
		expectRefusals := func(when string) {
			for name, change := range map[string]func(*release.Release, *rollout.How){
				"value":           func(r *release.Release, _ *rollout.How) { r.Changes[0].Value = []byte("max: 3") },
				"protected value": func(r *release.Release, _ *rollout.How) { r.Changes[1].Value = []byte("own") },
				"added change":    func(r *release.Release, _ *rollout.How) { r.Changes[2].Value = nil },
				"omitted change":  func(r *release.Release, _ *rollout.How) { r.Changes = r.Changes[1:] },
				"deletion":        func(r *release.Release, _ *rollout.How) { r.Changes[0].Delete = true },
				"base":            func(r *release.Release, _ *rollout.How) { r.Changes[0].Base = new(int64(7)) },
				"message":         func(r *release.Release, _ *rollout.How) { r.Message = "other" },
				"stage":           func(_ *release.Release, h *rollout.How) { h.Stages[0].Percent = 5 },
				"bake time":       func(_ *release.Release, h *rollout.How) { h.For++ },
				"condition":       func(_ *release.Release, h *rollout.How) { h.While = []string{"errors<1"} },
				"service":         func(_ *release.Release, h *rollout.How) { h.Services = []string{"/services/a"} },
			} {
				r, how := repeatableInput()
				change(&r, &how)
				if _, err := rollout.Begin(f.Context(), f, r, how); !errors.Is(err, release.ErrNameTaken) {
					f.Errorf("Begin with another %s %s = %v, want ErrNameTaken", name, when, err)
				}
			}
		}
		expectRefusals("during the rollout")
		<-time.After(time.Minute)
		if _, err := rollout.Begin(f.Context(), f, r, how); !errors.Is(err, release.ErrNothing) {
			f.Errorf("Begin after the rollout has completed = %v, want ErrNothing", err)
		}
		expectRefusals("after the rollout")

		undo, err := release.Undo(f.Context(), f, r.Name, r.As...)
		if err == nil {
			_, err = undo.Apply(f.Context())
		}
		if err != nil {
			f.Fatal(err)
		}
		_, err = rollout.Begin(f.Context(), f, r, how)
		if !errors.Is(err, rollout.ErrState) || !strings.Contains(err.Error(), "rolled back") ||
			strings.Contains(err.Error(), "another name") {
			f.Errorf("Begin after Undo = %v, want ErrState that reports the rollback without advice", err)
		}
	})
}

func TestRepeatedBeginComparesLargeValuesAndReportsRollback(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		begin := func(digit string) error {
			_, err := rollout.Begin(f.Context(), smallTxnTier{f.tier}.Tree(), release.Release{
				Name:    "big",
				Changes: []release.Change{{Path: "/config/a", Value: []byte(strings.Repeat(digit, 1_200_000))}},
			}, rollout.How{Stages: []rollout.Stage{{Percent: 10}}})
			return err
		}
		if err := errors.Join(begin("1"), begin("1")); err != nil {
			f.Fatalf("Begin twice = %v, want success", err)
		}
		if err := begin("2"); !errors.Is(err, release.ErrNameTaken) {
			f.Errorf("Begin with another value of the same size = %v, want ErrNameTaken", err)
		}
		if _, err := rollout.Withdraw(f.Context(), f, "big", "ann", "too slow"); err != nil {
			f.Fatal(err)
		}
		if err := begin("1"); !errors.Is(err, release.ErrNameTaken) || !strings.Contains(err.Error(), "too slow") {
			f.Errorf("Begin after the rollback = %v, want ErrNameTaken with the reason", err)
		}
	})
}

// interruptedTier fails all reads with readErr once a rollout has begun.
type interruptedTier struct {
	*memtier.Tier
	writeErr, readErr error // writeErr replaces the response to the write that begins it
	begun             bool
}

func (i *interruptedTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	r, err := tiers.Do(ctx, i.Tier, txn)
	if err == nil && txn.Note != "" {
		i.begun, err = true, i.writeErr
	}
	return tiers.Completed(r, err)
}

func (i *interruptedTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if i.begun {
		return tiers.View{}, i.readErr
	}
	return i.Tier.Read(ctx, q)
}

func TestBeginDoesNotReportFailureOfStartedRollout(t *testing.T) {
	for name, c := range map[string]struct{ writeErr, readErr error }{
		"outage after the response":   {nil, tiers.ErrUnavailable},
		"close after a lost response": {tiers.ErrUnknownOutcome, tiers.ErrClosed},
	} {
		t.Run(name, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				r, how := repeatableInput()
				r.Changes = r.Changes[:1]
				tier := &interruptedTier{Tier: f.tier, writeErr: c.writeErr, readErr: c.readErr}
				record, err := rollout.Begin(f.Context(), tree{tier}, r, how)
				if !errors.Is(err, c.writeErr) {
					f.Errorf("Begin = %v, want %v", err, c.writeErr)
				}
				if err == nil && record.State != rollout.Gathering {
					f.Errorf("state after Begin = %q, want gathering", record.State)
				}
			})
		})
	}
}
