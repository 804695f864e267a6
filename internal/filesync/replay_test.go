package filesync_test

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

const (
	listAPI = `{{ range services "/services/api" }}{{ .Addr }};{{ end }}`
	// limitAndAPI reads its value first, so that a pass without a quorum does not reach the service.
	limitAndAPI = `{{ value "/config/limit" }} ` + listAPI
)

// outageSite is a tier that can lose its quorum, and the files that are synced from it. At first,
// /config/limit is 1, and the service has the instance a:1.
type outageSite struct {
	*fixture

	down      atomic.Bool // see Read
	isAgent   bool        // ACLs are unavailable during an outage, because an agent does not cache them
	templates string      // the directory of the templates
	syncer    *filesync.Syncer
}

// Read fails during an outage if it is linearizable, or if its service needs a quorum.
func (o *outageSite) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	if o.down.Load() && q.Path == "/services/silent" {
		<-ctx.Done()
		return tiers.View{}, ctx.Err()
	}
	if o.down.Load() && (q.Fresh || q.Path == "/services/strong" || o.isAgent && q.Want == tiers.WantACL) {
		return tiers.View{}, tiers.ErrUnavailable
	}
	return o.Tier.Read(ctx, q)
}

func withOutageSite(t *testing.T, test func(*testing.T, *outageSite)) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Parallel()
	dir, templates := t.TempDir(), t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		contract := memtier.Full
		contract.Tier, contract.Linearizable = "readonly", false
		tier := memtier.New(memtier.Options{Contract: contract, Histories: 10})
		defer tier.Close()
		o := &outageSite{fixture: &fixture{tier, t, dir}, templates: templates}
		o.put("/config/limit", "1")
		o.register(1, "a:1")
		test(t, o)
	})
}

// template returns the target that renders text to the named file.
func (o *outageSite) template(name, text string) filesync.Target {
	o.t.Helper()
	source := filepath.Join(o.templates, name)
	if err := os.WriteFile(source, []byte(text), 0o600); err != nil {
		o.t.Fatal(err)
	}
	return filesync.Target{Template: source, File: o.file(name)}
}

func (o *outageSite) open(c filesync.Config, targets ...filesync.Target) {
	o.t.Helper()
	owner := tiers.As(o, config.Digest("shop", "password")) // see fixture.protect
	c.Tree, c.Targets = config.On(tree{owner}, config.Host{Name: "web-0"}), targets
	var err error
	if o.syncer, err = filesync.New(c); err != nil {
		o.t.Fatal(err)
	}
}

// start opens the Syncer, and runs a pass that must succeed.
func (o *outageSite) start(c filesync.Config, targets ...filesync.Target) {
	o.t.Helper()
	o.open(c, targets...)
	if _, err := o.syncer.Sync(o.t.Context()); err != nil {
		o.t.Fatal(err)
	}
}

// follow runs the Syncer until stop is called.
func (o *outageSite) follow() (stop func()) {
	ctx, cancel := context.WithCancel(o.t.Context())
	var work sync.WaitGroup
	work.Go(func() { o.syncer.Follow(ctx, func([]string, error) {}) })
	time.Sleep(2 * time.Second)
	return func() {
		cancel()
		work.Wait()
	}
}

// loseQuorum starts the outage, during which b:1 replaces a:1.
func (o *outageSite) loseQuorum() {
	o.down.Store(true)
	o.register(2, "b:1")
	o.submit(1, tiers.Op{Kind: tiers.OpCloseSession})
}

// expectPass runs a pass, which must report the outage and update the named files.
func (o *outageSite) expectPass(updated ...string) error {
	o.t.Helper()
	changed, err := o.syncer.Sync(o.t.Context())
	if !errors.Is(err, tiers.ErrUnavailable) {
		o.t.Errorf("Sync() = %v, want ErrUnavailable", err)
	}
	for i, file := range changed {
		changed[i] = filepath.Base(file)
	}
	if !slices.Equal(changed, updated) {
		o.t.Errorf("Sync() changed %q, want %q", changed, updated)
	}
	return err
}

func (o *outageSite) expectFile(name, want string) {
	o.t.Helper()
	if got, err := os.ReadFile(o.file(name)); string(got) != want {
		o.t.Errorf("file %s = %q, %v, want %q", name, got, err, want)
	}
}

func TestTemplatesFollowServicesWithLastValuesWithoutQuorum(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		o.put("/config/template", limitAndAPI)
		o.put("/config/dir/old", "")
		reloads := filepath.Join(o.templates, "reloads")
		o.start(filesync.Config{Render: true, Exec: "echo >>'" + reloads + "'"},
			filesync.Target{Path: "/config/limit", File: o.file("limit")},
			o.template("local", listAPI+` {{ exists "/config/flag" }} {{ children "/config/dir" }}`),
			filesync.Target{Path: "/config/template", File: o.file("stored")})
		if _, err := o.syncer.Sync(t.Context()); err != nil { // this pass reads no ACL
			t.Fatal(err)
		}

		// The local values can be older or newer than those in the files.
		o.put("/config/limit", "2")
		o.put("/config/flag", "")
		o.put("/config/dir/new", "")
		o.loseQuorum()
		_ = o.expectPass("local", "stored")
		_ = o.expectPass()
		o.expectFiles("limit=1", "local=b:1; false [old]", "stored=1 b:1;")
		o.register(3, "c:1")
		_ = o.expectPass("local", "stored")
		o.expectFiles("limit=1", "local=b:1;c:1; false [old]", "stored=1 b:1;c:1;")
		if got, _ := os.ReadFile(reloads); len(got) != 3 {
			t.Errorf("reloads = %d, want 3", len(got))
		}

		o.down.Store(false)
		if _, err := o.syncer.Sync(t.Context()); err != nil {
			t.Fatal(err)
		}
		o.expectFiles("limit=2", "local=b:1;c:1; true [new old]", "stored=2 b:1;c:1;")
	})
}

func TestInstanceChangeStartsPassLateInOutage(t *testing.T) {
	withOutageSite(t, func(_ *testing.T, o *outageSite) {
		// The second service is read only once the first has the instance b:1.
		o.open(filesync.Config{}, o.template("x", limitAndAPI+`{{ range services "/services/api" }}`+
			`{{ if eq .Addr "b:1" }}{{ len (services "/services/db") }}{{ end }}{{ end }}`))
		defer o.follow()()
		o.down.Store(true)
		time.Sleep(5 * time.Minute)
		o.loseQuorum()
		time.Sleep(3 * time.Second)
		o.expectFile("x", "1 b:1;0")
		o.put("/services/db/c:1", "")
		time.Sleep(3 * time.Second)
		o.expectFile("x", "1 b:1;1")
	})
}

func TestPassFollowsSoonAfterLongOutage(t *testing.T) {
	withOutageSite(t, func(_ *testing.T, o *outageSite) {
		o.open(filesync.Config{}, o.template("x", limitAndAPI))
		defer o.follow()()
		o.down.Store(true)
		o.put("/config/limit", "2")
		time.Sleep(5*time.Minute + 10*time.Second)
		o.down.Store(false)
		time.Sleep(6 * time.Second)
		o.expectFile("x", "2 a:1;")
	})
}

func TestOutageKeepsOnlyFilesThatCannotBeRenderedAgain(t *testing.T) {
	for name, c := range map[string]struct {
		template, edit, want string
	}{
		"edited file": {template: limitAndAPI, edit: "edited", want: "edited"},
		"another value": {
			template: `{{ range services "/services/api" }}{{ .Addr }}={{ value (print "/config/" .Addr) }}{{ end }}`,
			want:     "a:1=A",
		},
		"large value":        {template: `{{ len (value "/config/a") }} ` + listAPI, want: "2097152 a:1;"},
		"unreadable service": {template: limitAndAPI + `{{ len (services "/services/strong") }}`, want: "1 a:1;0"},
		"silent service":     {template: limitAndAPI + `{{ len (services "/services/silent") }}`, want: "1 a:1;0"},
	} {
		t.Run(name, func(t *testing.T) {
			withOutageSite(t, func(t *testing.T, o *outageSite) {
				o.put("/config/a:1", "A")
				o.put("/config/b:1", "B")
				o.putLarge(bytes.Repeat([]byte("x"), 2<<20))
				o.start(filesync.Config{}, o.template("other", limitAndAPI), o.template("x", c.template))
				if c.edit != "" {
					o.write("x", c.edit)
				}
				o.loseQuorum()
				_ = o.expectPass("other")
				o.expectFiles("other=1 b:1;", "x="+c.want)
			})
		})
	}
}

func TestOutageKeepsEditAfterUpdateAndRecreatesDeletedFile(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		o.start(filesync.Config{}, o.template("x", limitAndAPI))
		o.loseQuorum()
		_ = o.expectPass("x")
		o.write("x", "1 z:1;")
		o.register(3, "c:1")
		_ = o.expectPass()
		o.expectFiles("x=1 z:1;")

		if err := os.Remove(o.file("x")); err != nil {
			t.Fatal(err)
		}
		_ = o.expectPass("x")
		o.expectFiles("x=1 b:1;c:1;")
	})
}

func TestOutageUsesNoValueOfFailedPass(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		o.start(filesync.Config{Check: `! grep -qE '^2|c:1' "$STRATA_FILE"`}, o.template("x", limitAndAPI))
		o.put("/config/limit", "2")
		if _, err := o.syncer.Sync(t.Context()); err == nil {
			t.Fatal("Sync() of a rejected value succeeded")
		}
		o.loseQuorum()
		_ = o.expectPass("x")
		o.expectFiles("x=1 b:1;")

		o.register(3, "c:1")
		o.expectError(o.expectPass(), "check")
		o.expectFiles("x=1 b:1;")
	})
}

func TestFailedTemplateKeepsAllFilesWithoutQuorum(t *testing.T) {
	withOutageSite(t, func(_ *testing.T, o *outageSite) {
		o.start(filesync.Config{}, o.template("other", limitAndAPI), o.template("x",
			limitAndAPI+`{{ if not (services "/services/api") }}{{ fail "no instances" }}{{ end }}`))
		o.down.Store(true)
		o.submit(1, tiers.Op{Kind: tiers.OpCloseSession})
		o.expectError(o.expectPass(), "no instances")
		o.expectFiles("other=1 a:1;", "x=1 a:1;")
	})
}

func TestOutageRedactsErrorsOfProtectedValues(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		o.put("/config/secret", "hunter2")
		o.protect("/config/secret")
		o.start(filesync.Config{}, o.template("x", `{{ $v := value "/config/secret" }}`+
			`{{ range services "/services/api" }}{{ if eq .Addr "b:1" }}{{ fail $v }}{{ end }}{{ end }}.`))
		o.loseQuorum()
		err := o.expectPass()
		o.expectError(err, "details omitted")
		if strings.Contains(err.Error(), "hunter2") {
			t.Errorf("Sync() = %v, want no secret", err)
		}
	})
}

func TestNewSyncerWaitsForQuorum(t *testing.T) {
	withOutageSite(t, func(_ *testing.T, o *outageSite) {
		o.start(filesync.Config{}, o.template("x", limitAndAPI))
		o.loseQuorum()
		o.open(filesync.Config{}, o.template("new", limitAndAPI), o.template("x", limitAndAPI))
		_ = o.expectPass()
		o.expectFiles("x=1 a:1;")
	})
}

func TestOutageKeepsFileDuringRolloutOfItsInputs(t *testing.T) {
	for name, c := range map[string]struct {
		canary, path string
		// The outage starts before the rollout begins, before it is withdrawn, or else last.
		unseen, endUnseen bool
		withdrawn         bool
		want              string
	}{
		"canary":       {canary: "web-0", path: "/config/limit", want: "2 a:1; []"},
		"other host":   {canary: "web-9", path: "/config/limit", want: "1 a:1; []"},
		"not yet seen": {canary: "web-0", path: "/config/limit", unseen: true, want: "1 a:1; []"},
		"withdrawn":    {canary: "web-0", path: "/config/limit", withdrawn: true, want: "1 b:1; []"},
		"end not yet seen": {
			canary: "web-9", path: "/config/limit", withdrawn: true, endUnseen: true, want: "1 a:1; []",
		},
		"new child":     {canary: "web-9", path: "/config/dir/new", want: "1 a:1; []"},
		"another value": {canary: "web-0", path: "/config/unrelated", want: "1 b:1; []"},
	} {
		t.Run(name, func(t *testing.T) {
			withOutageSite(t, func(t *testing.T, o *outageSite) {
				o.put("/config/dir", "")
				o.open(filesync.Config{}, o.template("x", limitAndAPI+` {{ children "/config/dir" }}`))
				defer o.follow()()
				o.down.Store(c.unseen)
				_, err := rollout.Begin(t.Context(), tree{o.Tier},
					release.Release{Name: "r", Changes: []release.Change{{Path: c.path, Value: []byte("2")}}},
					rollout.How{For: time.Hour, Stages: []rollout.Stage{{Hosts: []string{c.canary}}}})
				if err != nil {
					t.Fatal(err)
				}
				steerer := rollout.NewSteerer(tree{o.Tier})
				defer steerer.Forget()
				steer := func() {
					for range 10 {
						if err := steerer.Step(t.Context()); err != nil {
							t.Fatal(err)
						}
						time.Sleep(time.Second)
					}
				}
				steer()
				if c.withdrawn {
					o.down.Store(c.endUnseen)
					if _, err := rollout.Withdraw(t.Context(), tree{o.Tier}, "r", "joe", "test"); err != nil {
						t.Fatal(err)
					}
					steer()
				}
				o.loseQuorum()
				time.Sleep(time.Minute)
				o.expectFile("x", c.want)
			})
		})
	}
}

// quorumReporter is a tree that reports the outage of its site, as a member does.
type quorumReporter struct {
	tree
	site *outageSite
}

func (r quorumReporter) Alone() bool { return r.site.down.Load() }

func TestFirstPassRunsAsSoonAsQuorumReturns(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		o.down.Store(true)
		var err error
		o.syncer, err = filesync.New(filesync.Config{
			Tree:    quorumReporter{tree{o}, o},
			Targets: []filesync.Target{o.template("limit", `{{ value "/config/limit" }}`)},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer o.follow()()
		time.Sleep(11 * time.Second) // the backoff has reached its maximum
		if _, err := os.Stat(o.file("limit")); !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("Stat(limit) during the outage = %v, want ErrNotExist", err)
		}

		o.down.Store(false)
		time.Sleep(500 * time.Millisecond)
		o.expectFile("limit", "1")
	})
}

// A reload can restart the service, so an outage must not make a failed one repeat more often.
func TestFailedReloadKeepsItsBackoffWithoutQuorum(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		failures := filepath.Join(o.templates, "failures")
		rejectB := `! grep -q b:1 "$STRATA_FILES" || { echo >>'` + failures + `'; false; }`
		o.open(filesync.Config{Exec: rejectB}, o.template("x", limitAndAPI))
		stop := o.follow()
		o.loseQuorum()
		time.Sleep(5 * time.Minute)
		stop()

		o.expectFile("x", "1 a:1;")
		if got, _ := os.ReadFile(failures); len(got) < 5 || len(got) > 12 {
			t.Errorf("failed reloads in five minutes = %d, want 5 to 12", len(got))
		}

		o.down.Store(false)
		o.register(3, "c:1")
		o.submit(2, tiers.Op{Kind: tiers.OpCloseSession})
		if _, err := o.syncer.Sync(t.Context()); err != nil {
			t.Errorf("Sync() after the outage = %v, want nil", err)
		}
		o.expectFile("x", "1 c:1;")
	})
}
