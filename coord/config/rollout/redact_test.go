package rollout_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/tiers"
)

// checkNoLeak fails if an anonymous client can find secret at or below path.
func (f *fleet) checkNoLeak(path, secret string) {
	v, _ := f.tier.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantData})
	if strings.Contains(string(v.Data), secret) {
		f.Errorf("%s exposes the secret: %s", path, v.Data)
	}
	v, _ = f.tier.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantChildren})
	for _, name := range v.Children {
		f.checkNoLeak(path+"/"+name, secret)
	}
}

// render reads paths once a second for ten seconds, like file sync. It rejects "max: 2" with an
// error that quotes all values.
func (f *fleet) render(as tiers.Identity, paths ...string) {
	r := config.NewReader(config.On(tree{tiers.As(f.tier, as)}, config.Host{Name: "web"}),
		notify.NewSignal())
	defer r.Close()
	for range 10 {
		r.Report(f.Context(), r.Read(f.Context(), func(now tiers.Tier) error {
			text := ""
			for _, path := range paths {
				v, err := now.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantData})
				if err != nil {
					return err
				}
				text += string(v.Data)
			}
			if strings.Contains(text, "max: 2") {
				return fmt.Errorf("cannot parse %q", text)
			}
			return nil
		}))
		<-time.After(time.Second)
	}
}

func TestRollbackReasonsDoNotLeakProtectedValues(t *testing.T) {
	const path, secret = "/config/secret", "918273645"
	owner := config.Digest("owner", "password")
	login := config.WithIdentity[limits](owner)
	for _, c := range []struct {
		name, path, value, reason string
		canary                    func(f *fleet)
	}{
		{"decode", path, "max: x" + secret, "line 1", func(f *fleet) {
			f.bindOn(f, "web", path, login)
		}},
		{"health", path, "max: 1" + secret, "web: ", func(f *fleet) {
			f.bindOn(f, "web", path, login,
				config.WithHealth(func(l limits) error { return fmt.Errorf("bad: %v", l) }))
		}},
		{"template", path, "max: 2" + secret, "web: ", func(f *fleet) { f.render(owner, path) }},
		{"other template input", "/config/a", "max: 2", "withheld", func(f *fleet) {
			f.render(owner, path, "/config/a")
		}},
		{"unredacted report", path, "max: 3", "web: ", func(f *fleet) {
			f.bindOn(f, "web", path, login)
			f.until("r", at(0))
			report := stage.ReportPath("r", "web", stage.DoesBad)
			f.overwrite(report, secret)
			f.until("r", ended)
			f.overwrite(report, "") // the controller must not have copied the text
		}},
		{"history message", path, "max: 3", "values have changed", func(f *fleet) {
			f.must(config.Put(f.Context(), tree{tiers.As(f.tier, owner)}, path, []byte("x"), secret))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			onFleet(t, 0, func(f *fleet) {
				f.must(tiers.Do(f.Context(), f.tier, tiers.Txn{Ops: []tiers.Op{{
					Kind: tiers.OpCreate, Path: path, Data: []byte("max: " + secret),
					ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: owner}}}}}))
				f.must(rollout.Begin(f.Context(), f,
					release.Release{Name: "r", As: []tiers.Identity{owner},
						Changes: []release.Change{{Path: c.path, Value: []byte(c.value)}}},
					rollout.How{For: time.Minute, Stages: []rollout.Stage{{Percent: 100}}}))
				c.canary(f)
				f.expect(rollout.Back, c.reason)
				<-time.After(time.Second)
				f.checkNoLeak(tiers.OwnPath, secret)
			})
		})
	}
}

func TestNewValueStagedWithCredentialsIsPrivateToOwner(t *testing.T) {
	onFleet(t, 0, func(f *fleet) {
		const path, secret = "/config/new", "918273645"
		owner := config.Digest("owner", "password")
		v := f.bindOn(f, "web", path, config.WithIdentity[limits](owner))
		begin := func(name, value string) {
			f.must(rollout.Begin(f.Context(), f,
				release.Release{Name: name, As: []tiers.Identity{owner},
					Changes: []release.Change{{Path: path, Value: []byte(value)}}},
				rollout.How{For: 5 * time.Second, Stages: []rollout.Stage{{Percent: 100}}}))
		}
		begin("typo", "max: x"+secret)
		f.wantState(f.until("typo", ended), rollout.Back, "withheld")
		begin("r", "max: "+secret)
		f.awaitCanaries()
		f.checkNoLeak(tiers.OwnPath, secret)

		r := config.NewReader(config.On(tree{tiers.As(f.tier, owner)}, config.Host{Name: "web"}),
			notify.NewSignal())
		defer r.Close()
		f.must(nil, r.Read(f.Context(), func(now tiers.Tier) error {
			got, err := now.Read(f.Context(), tiers.Query{Path: path, Want: tiers.WantACL})
			if len(got.ACL) != 1 || got.ACL[0].Who != owner {
				f.Errorf("a Reader sees the ACL %v, want only the owner", got.ACL)
			}
			return err
		}))
		r.Report(f.Context(), nil)

		f.expect(rollout.Released, "")
		f.checkNoLeak("/config", secret)
		if got := fmt.Sprint(v.Load().Max); got != secret || v.Err() != nil {
			f.Errorf("the owner reads %s, %v", got, v.Err())
		}
	})
}
