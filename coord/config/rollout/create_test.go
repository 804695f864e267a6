package rollout_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

const newValue = "/config/team/new"

var (
	superUser = tiers.Identity{Scheme: "super"}
	deployer  = tiers.Identity{Scheme: "x509", ID: "CN=deployer"}
	webApp    = config.Digest("web", "password")
	batchApp  = tiers.Identity{Scheme: "x509", ID: "CN=batch"}

	securedACL = []tiers.ACL{
		{Perms: tiers.PermCreate, Who: deployer}, {Perms: tiers.PermRead, Who: webApp},
		{Perms: tiers.PermRead, Who: batchApp},
	}
)

func (f *fleet) setConfigACL(acl []tiers.ACL) {
	f.Helper()
	f.must(tiers.Do(f.Context(), tiers.As(f.tier, superUser), tiers.Txn{Ops: []tiers.Op{
		{Kind: tiers.OpSetACL, Path: "/config", ACL: acl, Version: tiers.AnyVersion},
	}}))
}

func (f *fleet) stageNewValue(author tiers.Identity) error {
	_, err := rollout.Begin(f.Context(), identityTree{f, author},
		release.Release{Name: "r", Changes: []release.Change{{Path: newValue, Value: []byte("max: 7")}}},
		rollout.How{For: 8 * time.Second, Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}})
	return err
}

func (f *fleet) expectReadable(path string, caller tiers.Identity, want bool) {
	f.Helper()
	_, err := tiers.As(f.tier, caller).Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if want && err != nil || !want && !errors.Is(err, tiers.ErrNoAuth) {
		f.Errorf("read %s as %v = %v, want allowed = %v", path, caller, err, want)
	}
}

// reportAsBatch sends a report with the ACL in which a member records its sender.
func (f *fleet) reportAsBatch(host string) error {
	_, err := tiers.Do(f.Context(), tiers.As(f.tier, batchApp), tiers.Txn{Ops: []tiers.Op{{
		Kind: tiers.OpCreate, Path: stage.ReportPath("r", host, stage.Uses),
		ACL: append(slices.Clone(tiers.OpenACL), tiers.ACL{Perms: tiers.PermWrite, Who: batchApp}),
	}}})
	return err
}

func TestStagedCreationFollowsCurrentACLOfAncestor(t *testing.T) {
	const use = tiers.PermAll &^ tiers.PermAdmin
	for author, want := range map[tiers.Identity][]tiers.ACL{
		superUser: securedACL[:2], deployer: {{Perms: use, Who: deployer}, securedACL[1]},
	} {
		t.Run(author.Scheme, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				f.setConfigACL(securedACL)
				canary := f.bindOn(identityTree{f, webApp}, "web-0", newValue)
				if err := f.stageNewValue(webApp); !errors.Is(err, rollout.ErrProtected) {
					f.Errorf("Begin without create permission = %v, want ErrProtected", err)
				}
				f.must(nil, f.stageNewValue(author))
				staged := stage.ValuePath("r", newValue)
				f.expectReadable(staged, tiers.Anyone, false)
				f.awaitCanaries()
				if got := canary.Load().Max; got != 7 {
					f.Errorf("the canary has %d, %v, want 7", got, canary.Err())
				}
				f.expectReadable(staged, tiers.Anyone, false)
				f.expectReadable(staged, batchApp, true)
				f.must(nil, f.reportAsBatch("first"))

				f.setConfigACL(securedACL[:2])
				<-time.After(2 * time.Second)
				f.expectReadable(staged, batchApp, false)
				if err := f.reportAsBatch("second"); !errors.Is(err, tiers.ErrNoAuth) {
					f.Errorf("report of a client that may not read the value = %v, want ErrNoAuth", err)
				}

				f.expect(rollout.Released, "")
				for _, path := range []string{newValue, "/config/team"} {
					v, err := tiers.As(f.tier, superUser).Read(f.Context(),
						tiers.Query{Path: path, Want: tiers.WantACL})
					if err != nil || !slices.Equal(v.ACL, want) {
						f.Errorf("ACL of %s = %v, %v, want %v", path, v.ACL, err, want)
					}
				}
			})
		})
	}
}

func TestReaderSeesStagedCreationBelowProtectedParent(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		ctx, app := f.Context(), identityTree{f, webApp}
		f.setConfigACL(securedACL)
		f.bindOn(app, "web-0", newValue)
		f.must(nil, f.stageNewValue(deployer))
		f.awaitCanaries()
		reader := config.NewReader(config.On(app, config.Host{Name: "web-0"}), notify.NewSignal())
		defer reader.Close()
		var v tiers.View
		err := reader.Read(ctx, func(now tiers.Tier) (err error) {
			v, err = now.Read(ctx, tiers.Query{Path: newValue, Want: tiers.WantData})
			return err
		})
		if err != nil || string(v.Data) != "max: 7" {
			f.Errorf("Read = %q, %v, want the staged value", v.Data, err)
		}
	})
}

func TestOpenCreationDoesNotOutlastLockDown(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		f.bindOn(identityTree{f, webApp}, "web-0", newValue)
		f.must(nil, f.stageNewValue(tiers.Anyone))
		f.awaitCanaries()
		f.setConfigACL(securedACL)
		<-time.After(2 * time.Second)
		v, _ := f.tier.Read(f.Context(),
			tiers.Query{Path: stage.ValuePath("r", newValue), Want: tiers.WantData})
		if len(v.Data) > 0 {
			f.Errorf("an anonymous client reads the staged value %q, want it hidden", v.Data)
		}
		f.expect(rollout.Back, "permission denied")
	})
}

func TestReaderListsChildrenOfStagedCreationAndDeletion(t *testing.T) {
	onFleet(t, 1, func(f *fleet) {
		f.put("/config/old", "")
		f.must(rollout.Begin(f.Context(), f, release.Release{Name: "r", Changes: []release.Change{
			{Path: "/config/a", Value: []byte("max: 2")},
			{Path: "/config/new"},
			{Path: "/config/old", Delete: true},
		}}, rollout.How{Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}}))
		f.awaitCanaries()

		r := config.NewReader(config.On(f, config.Host{Name: "web-0"}), notify.NewSignal())
		defer r.Close()
		for path, want := range map[string]error{"/config/new": nil, "/config/old": tiers.ErrNoNode} {
			err := r.Read(f.Context(), func(now tiers.Tier) error {
				_, err := now.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
				return err
			})
			if !errors.Is(err, want) {
				f.Errorf("listing %s on a canary = %v, want %v", path, err, want)
			}
		}
	})
}
