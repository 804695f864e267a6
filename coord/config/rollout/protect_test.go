package rollout_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

// identityTree adds an identity to every request.
type identityTree struct {
	tree rollout.Tree
	id   tiers.Identity
}

func (t identityTree) Tier() tiers.Tier { return tiers.As(t.tree.Tier(), t.id) }

// Staging a protected value requires write permission, and only clients that may read the value can
// read its staged version.
func TestStagedValueFollowsACLOfProtectedValue(t *testing.T) {
	onFleet(t, 2, func(f *fleet) {
		const secret = "/config/secret"
		ann, joe := config.Digest("ann", "1"), config.Digest("joe", "2")
		do := func(as tiers.Identity, ops ...tiers.Op) error {
			_, err := tiers.Do(f.Context(), f.tier,
				tiers.Txn{Caller: []tiers.Identity{as}, Ops: ops})
			return err
		}
		read := func(as tiers.Identity, path string) string {
			v, err := f.tier.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantData,
				Caller: []tiers.Identity{as}})
			if err != nil && !errors.Is(err, tiers.ErrNoAuth) {
				f.Errorf("Read(%s) = %v, want nil or ErrNoAuth", path, err)
			}
			return string(v.Data)
		}
		list := []tiers.ACL{{Perms: tiers.PermAll, Who: ann}, {Perms: tiers.PermRead, Who: joe}}
		if err := do(ann, tiers.Op{Kind: tiers.OpCreate, Path: secret, Data: []byte("max: 1"),
			ACL: list}); err != nil {
			f.Fatal(err)
		}
		var values []*config.Value[limits]
		for _, host := range []string{"web-0", "web-1"} {
			v, err := config.Bind(f.Context(), config.On(f, config.Host{Name: host}), secret,
				config.YAML, config.WithIdentity[limits](joe))
			if err != nil {
				f.Fatal(err)
			}
			defer v.Close()
			values = append(values, v)
		}
		has := func(when string, a, b int) {
			f.Helper()
			<-time.After(3 * time.Second)
			if x, y := values[0].Load().Max, values[1].Load().Max; x != a || y != b ||
				values[0].Err() != nil || values[1].Err() != nil {
				f.Errorf("%s: the hosts have %d and %d, want %d and %d; %v", when, x, y, a, b,
					values[0].Err())
			}
		}
		begin := func(name, value string, as tiers.Identity) error {
			_, err := rollout.Begin(f.Context(), f, release.Release{Name: name,
				As: []tiers.Identity{as}, Changes: []release.Change{
					{Path: secret, Value: []byte(value)},
					{Path: "/config/a", Value: []byte(value)}}},
				rollout.How{For: 20 * time.Second,
					Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}})
			return err
		}
		if err := begin("sale", "max: 2", tiers.Anyone); !errors.Is(err, tiers.ErrNoAuth) {
			f.Errorf("anonymous Begin = %v", err)
		}
		if err := begin("sale", "max: 2", joe); !errors.Is(err, rollout.ErrProtected) {
			f.Errorf("Begin with only read permission = %v", err)
		}
		if err := begin("sale", "max: 2", ann); err != nil {
			f.Fatal(err)
		}
		next := stage.ValuePath("sale", secret)
		if got := read(joe, next) + read(tiers.Anyone, next); got != "" {
			f.Errorf("before the first stage, clients can read the staged value %q, want it hidden",
				got)
		}
		f.until("sale", at(0))
		has("in the first stage", 2, 1)
		if got := read(joe, next); got != "max: 2" || read(tiers.Anyone, next) != "" {
			f.Errorf("a permitted reader sees %q and an anonymous client %q, want max: 2 and nothing",
				got, read(tiers.Anyone, next))
		}
		f.wantState(f.until("sale", ended), rollout.Released, "")
		has("after the promotion", 2, 2)

		// A client that loses read permission also loses access to the staged value.
		if err := begin("next", "max: 3", ann); err != nil {
			f.Fatal(err)
		}
		f.until("next", at(0))
		if err := do(ann, tiers.Op{Kind: tiers.OpSetACL, Path: secret, ACL: list[:1],
			Version: tiers.AnyVersion}); err != nil {
			f.Fatal(err)
		}
		<-time.After(2 * time.Second)
		if got := read(joe, stage.ValuePath("next", secret)); got != "" {
			f.Errorf("the revoked reader sees %q, want nothing", got)
		}
		if err := do(ann, tiers.Op{Kind: tiers.OpSetACL, Path: secret, ACL: list,
			Version: tiers.AnyVersion}); err != nil {
			f.Fatal(err)
		}

		has("after restoring the ACL", 3, 2)

		// Members deny replacing a staged value. One that was replaced before they enforced this,
		// simulated here by a super user, is not promoted.
		path, operator := stage.ValuePath("next", secret), tiers.Identity{Scheme: "super"}
		replace := []tiers.Op{
			{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion},
			{Kind: tiers.OpCreate, Path: path, Data: []byte("max: 666"), ACL: tiers.OpenACL},
		}
		if err := do(tiers.Anyone, replace...); !errors.Is(err, tiers.ErrNoAuth) {
			f.Fatalf("anonymous replacement: got %v, want ErrNoAuth", err)
		}
		if err := do(operator, replace...); err != nil {
			f.Fatal(err)
		}
		f.wantState(f.until("next", ended), rollout.Back, "not staged by a user with write permission")
		has("after the staged value was replaced", 2, 2)
		if got := read(ann, secret); got != "max: 2" {
			f.Errorf("stored value = %q", got)
		}

		// A release can be withdrawn even if its staged values were deleted.
		if err := begin("lost", "max: 4", ann); err != nil {
			f.Fatal(err)
		}
		if err := data.Delete(f.Context(), identityTree{f, operator}, stage.ValuesPath+"/lost",
			data.Recursive()); err != nil {
			f.Error(err)
		}
		owner := identityTree{f, ann}
		if _, err := rollout.Withdraw(f.Context(), owner, "lost", "ann", ""); err != nil {
			f.Error(err)
		}
	})
}
