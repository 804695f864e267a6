package rollout_test

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/internal/stage"
	"github.com/strata-coord/strata/tiers"
)

// identityTree adds an identity to every request.
type identityTree struct {
	tree rollout.Tree
	id   tiers.Identity
}

func (t identityTree) Tier() tiers.Tier { return tiers.As(t.tree.Tier(), t.id) }

// A protected value is staged by somebody who may write it, for those who may read it.
func TestProtectedValues(t *testing.T) {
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
				f.Errorf("%s: %v", path, err)
			}
			return string(v.Data)
		}
		list := []tiers.ACL{{Perms: tiers.PermAll, Who: ann}, {Perms: tiers.PermRead, Who: joe}}
		if err := do(ann, tiers.Op{Kind: tiers.OpCreate, Path: secret, Data: []byte("max: 1"),
			ACL: list}); err != nil {
			f.Fatal(err)
		}
		var programs []*config.Value[limits]
		for _, host := range []string{"web-0", "web-1"} {
			v, err := config.Bind(f.Context(), config.On(f, config.Host{Name: host}), secret,
				config.YAML, config.WithIdentity[limits](joe))
			if err != nil {
				f.Fatal(err)
			}
			defer v.Close()
			programs = append(programs, v)
		}
		has := func(what string, a, b int) {
			f.Helper()
			<-time.After(3 * time.Second)
			if x, y := programs[0].Load().Max, programs[1].Load().Max; x != a || y != b ||
				programs[0].Err() != nil || programs[1].Err() != nil {
				f.Errorf("%s: the hosts have %d and %d, want %d and %d; %v", what, x, y, a, b,
					programs[0].Err())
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
			f.Errorf("as anybody: %v", err)
		}
		if err := begin("sale", "max: 2", joe); !errors.Is(err, rollout.ErrProtected) {
			f.Errorf("as a reader: %v", err)
		}
		if err := begin("sale", "max: 2", ann); err != nil {
			f.Fatal(err)
		}
		next := stage.ValuePath("sale", secret)
		if got := read(joe, next) + read(tiers.Anyone, next); got != "" {
			f.Errorf("before the first stage, others than the leader read %q", got)
		}
		f.until("sale", at(0))
		has("in the first stage", 2, 1)
		if got := read(joe, next); got != "max: 2" || read(tiers.Anyone, next) != "" {
			f.Errorf("a reader reads %q, and anybody %q", got, read(tiers.Anyone, next))
		}
		f.wants(f.until("sale", ended), rollout.Released, "")
		has("in the end", 2, 2)

		// Who may not read the value any more can't read the new one.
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
			f.Errorf("he reads %q", got)
		}
		if err := do(ann, tiers.Op{Kind: tiers.OpSetACL, Path: secret, ACL: list,
			Version: tiers.AnyVersion}); err != nil {
			f.Fatal(err)
		}

		has("with the former list again", 3, 2)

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
		f.wants(f.until("next", ended), rollout.Back, "not staged by a user with write permission")
		has("after another's value", 2, 2)
		if got := read(ann, secret); got != "max: 2" {
			f.Errorf("the value is %q", got)
		}

		// A release whose new values somebody has deleted can still be taken back.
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
