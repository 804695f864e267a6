package filesync_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// hosts simulates several hosts that sync files from one in-memory tree, and a controller that
// advances staged releases.
type hosts struct {
	*testing.T
	tree
	dirs []string // by host
}

// onHosts runs test on fake time, with two files on each host: the value of /config/a, and a
// template of all values below /config.
func onHosts(t *testing.T, n int, hooks filesync.Config, test func(h *hosts)) {
	t.Helper()
	t.Parallel()
	template := filepath.Join(t.TempDir(), "all.tmpl")
	text := `{{ range children "/config" }}{{ . }}={{ value (print "/config/" .) }} {{ end }}`
	if err := os.WriteFile(template, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	var dirs []string
	for range n {
		dirs = append(dirs, t.TempDir())
	}
	faketime.Test(t, func(t *testing.T) {
		c := memtier.Full
		c.Tier, c.Linearizable = "readonly", false
		m := memtier.New(memtier.Options{Contract: c, Histories: 10})
		defer m.Close()
		h := &hosts{t, tree{m}, dirs}
		h.put("/config/a", "1")
		h.put("/config/b", "1")
		ctx, stop := context.WithCancel(t.Context())
		var work sync.WaitGroup
		defer work.Wait()
		defer stop()
		for i, dir := range dirs {
			s, err := filesync.New(filesync.Config{
				Tree: config.On(h, config.Host{Name: fmt.Sprint("web-", i)}),
				Targets: []filesync.Target{{Path: "/config/a", File: filepath.Join(dir, "a")},
					{Template: template, File: filepath.Join(dir, "all")}},
				Check: hooks.Check, Signal: hooks.Signal, PIDFile: hooks.PIDFile, Output: t.Output(),
			})
			if err != nil {
				t.Fatal(err)
			}
			work.Go(func() {
				s.Follow(ctx, func(_ []string, err error) {
					if err != nil {
						t.Error(err)
					}
				})
			})
		}
		work.Go(func() {
			s := rollout.NewSteerer(h)
			defer s.Forget()
			for ctx.Err() == nil {
				if err := s.Step(ctx); err != nil && ctx.Err() == nil {
					t.Error(err)
				}
				select {
				case <-time.After(time.Second):
				case <-ctx.Done():
				}
			}
		})
		test(h)
	})
}

func (h *hosts) put(path, value string) {
	h.Helper()
	if _, err := data.Put(h.Context(), h, path, []byte(value)); err != nil {
		h.Error(err)
	}
}

// beginRelease starts a staged release that changes, creates and deletes a value. The hosts in
// first form its first stage.
func (h *hosts) beginRelease(name, value string, first ...string) {
	h.Helper()
	_, err := rollout.Begin(h.Context(), h, release.Release{Name: name, Changes: []release.Change{
		{Path: "/config/a", Value: []byte(value)}, {Path: "/config/b", Delete: true},
		{Path: "/config/new", Value: []byte(value)},
	}}, rollout.How{For: 10 * time.Second, Stages: []rollout.Stage{{Hosts: first}}})
	if err != nil {
		h.Fatal(err)
	}
}

const (
	before = "1|a=1 b=1 "
	after  = "2|a=2 new=2 "
)

// expectUpdated waits a few seconds, and checks that exactly the given hosts have the new files.
func (h *hosts) expectUpdated(updated ...int) {
	h.Helper()
	<-time.After(6 * time.Second)
	for i, dir := range h.dirs {
		a, err1 := os.ReadFile(filepath.Join(dir, "a"))
		all, err2 := os.ReadFile(filepath.Join(dir, "all"))
		want := before
		if slices.Contains(updated, i) {
			want = after
		}
		if got := string(a) + "|" + string(all); got != want {
			h.Errorf("web-%d has %q, want %q; %v, %v", i, got, want, err1, err2)
		}
	}
}

func TestFilesFollowStagesAndRollbacksAtomically(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	onHosts(t, 3, filesync.Config{}, func(h *hosts) {
		h.expectUpdated()
		h.beginRelease("sale", "2", "web-1")
		h.expectUpdated(1)
		if _, err := rollout.Withdraw(h.Context(), h, "sale", "ann", ""); err != nil {
			h.Fatal(err)
		}
		h.expectUpdated()
		reports, err := rollout.Hosts(h.Context(), h, "sale")
		if err != nil || len(reports) != 3 || !reports[1].Back || reports[0].Back || reports[2].New {
			h.Errorf("Hosts() = %+v, %v, want 3 hosts, of which only web-1 rolled back", reports, err)
		}
		h.beginRelease("again", "2", "web-0", "web-2")
		h.expectUpdated(0, 2)
		<-time.After(10 * time.Second)
		h.expectUpdated(0, 1, 2)
		if v, _, err := data.Get(h.Context(), h, "/config/a"); string(v) != "2" {
			h.Errorf(`stable value = %q, %v, want "2"`, v, err)
		}
	})
}

// TestFailedCheckRollsBackRelease also checks that the host keeps its previous file throughout.
func TestFailedCheckRollsBackRelease(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	onHosts(t, 2, filesync.Config{Check: `! grep -q 3 "$STRATA_FILE"`}, func(h *hosts) {
		h.expectUpdated()
		h.beginRelease("bad", "3", "web-1")
		h.expectUpdated()
		h.expectUpdated() // the stage starts only after the controller has observed heartbeats
		r, err := rollout.Get(h.Context(), h, "bad")
		if err != nil || r.State != rollout.Back || !strings.Contains(r.Why, "web-1: sync "+
			filepath.Join(h.dirs[1], "a")+": check failed") {
			h.Errorf("release = %s (%s), %v, want it rolled back by web-1's check",
				r.State, r.Why, err)
		}
	})
}

func TestStagedReleaseIsNotPromotedWhileServiceIsStopped(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	c := filesync.Config{Signal: "HUP", PIDFile: filepath.Join(t.TempDir(), "missing")}
	onHosts(t, 2, c, func(h *hosts) {
		h.expectUpdated()
		h.beginRelease("sale", "2", "web-1")
		time.Sleep(2 * time.Minute)
		if v, _, err := data.Get(h.Context(), h, "/config/a"); string(v) != "1" {
			h.Errorf("stable value = %q, %v; want 1", v, err)
		}
	})
}

// changingTier changes two values in one transaction after each of the first reads.
type changingTier struct {
	tiers.Tier

	h     *fixture
	times int
}

func (c *changingTier) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
	v, err := c.Tier.Read(ctx, q)
	if c.times--; c.times >= 0 && strings.HasPrefix(q.Path, "/config/") {
		text := []byte(fmt.Sprint(c.times))
		ops := []tiers.Op{
			{Kind: tiers.OpSetData, Path: "/config/a", Data: text, Version: tiers.AnyVersion},
			{Kind: tiers.OpSetData, Path: "/config/b", Data: text, Version: tiers.AnyVersion}}
		if _, err := tiers.Do(ctx, c.Tier, tiers.Txn{Ops: ops}); err != nil {
			c.h.t.Error(err)
		}
	}
	return v, err
}

func TestTemplateRendersConsistentSnapshot(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "x")
	l.put("/config/b", "x")
	l.write("t", `{{ value "/config/a" }}{{ exists "/config/c" }}{{ value "/config/b" }}`)
	for _, times := range []int{1, 2, 3, 8} {
		s, err := filesync.New(filesync.Config{Tree: tree{&changingTier{l.Tier, l, times}},
			Targets: []filesync.Target{{Template: l.file("t"), File: l.file("f")}}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Sync(t.Context()); err != nil {
			t.Error(err)
		}
		if text, err := os.ReadFile(l.file("f")); string(text) != "0false0" {
			t.Errorf(`file after %d concurrent changes = %q, %v, want "0false0"`, times, text, err)
		}
	}
}
