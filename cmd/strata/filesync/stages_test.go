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
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/cmd/strata/filesync"
	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// hosts have files that follow a tree in memory, whose leader steers staged releases.
type hosts struct {
	*testing.T
	tree
	dirs []string // by host
}

// onHosts runs test on fake time, with two files on each host: the value of /config/a, and a
// template over all that is below /config.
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
	synctest.Test(t, func(t *testing.T) {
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

// begin gives some hosts first a release that changes, makes and deletes a value.
func (h *hosts) begin(name, value string, first ...string) {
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

// have checks which hosts have the new files a few seconds later. The others have the former ones.
func (h *hosts) have(new ...int) {
	h.Helper()
	<-time.After(6 * time.Second)
	for i, dir := range h.dirs {
		a, err1 := os.ReadFile(filepath.Join(dir, "a"))
		all, err2 := os.ReadFile(filepath.Join(dir, "all"))
		want := before
		if slices.Contains(new, i) {
			want = after
		}
		if got := string(a) + "|" + string(all); got != want {
			h.Errorf("web-%d has %q, want %q; %v, %v", i, got, want, err1, err2)
		}
	}
}

// Files follow the stages of a release, as one, and go back with it.
func TestFilesFollowStages(t *testing.T) {
	onHosts(t, 3, filesync.Config{}, func(h *hosts) {
		h.have()
		h.begin("sale", "2", "web-1")
		h.have(1)
		if _, err := rollout.Withdraw(h.Context(), h, "sale", "ann", ""); err != nil {
			h.Fatal(err)
		}
		h.have()
		told, err := rollout.Hosts(h.Context(), h, "sale")
		if err != nil || len(told) != 3 || !told[1].Back || told[0].Back || told[2].New {
			h.Errorf("%+v, %v", told, err)
		}
		h.begin("again", "2", "web-0", "web-2")
		h.have(0, 2)
		<-time.After(10 * time.Second)
		h.have(0, 1, 2)
		if v, _, err := data.Get(h.Context(), h, "/config/a"); string(v) != "2" {
			h.Errorf("%q, %v", v, err)
		}
	})
}

// A release whose file a check refuses goes back. The host has the former file all the time.
func TestRefusedFileSendsReleaseBack(t *testing.T) {
	onHosts(t, 2, filesync.Config{Check: `! grep -q 3 "$STRATA_FILE"`}, func(h *hosts) {
		h.have()
		h.begin("bad", "3", "web-1")
		h.have()
		h.have() // the stage starts only after the controller has observed heartbeats
		r, err := rollout.Get(h.Context(), h, "bad")
		if err != nil || r.State != rollout.Back || !strings.Contains(r.Why, "web-1: sync "+
			filepath.Join(h.dirs[1], "a")+": check failed") {
			h.Errorf("%s: %s, %v", r.State, r.Why, err)
		}
	})
}

func TestStoppedServiceDoesNotPromoteRelease(t *testing.T) {
	c := filesync.Config{Signal: "HUP", PIDFile: filepath.Join(t.TempDir(), "missing")}
	onHosts(t, 2, c, func(h *hosts) {
		h.have()
		h.begin("sale", "2", "web-1")
		time.Sleep(2 * time.Minute)
		if v, _, err := data.Get(h.Context(), h, "/config/a"); string(v) != "1" {
			h.Errorf("stable value = %q, %v; want 1", v, err)
		}
	})
}

// changing is a tree in which two values change together between any two reads, for a while.
type changing struct {
	tiers.Tier

	h     *lab
	times int
}

func (c *changing) Read(ctx context.Context, q tiers.Query) (tiers.View, error) {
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

// A file never has a part of one release beside a part of another.
func TestFileIsOfOneState(t *testing.T) {
	l := newLab(t)
	l.put("/config/a", "x")
	l.put("/config/b", "x")
	l.write("t", `{{ value "/config/a" }}{{ exists "/config/c" }}{{ value "/config/b" }}`)
	for _, times := range []int{1, 2, 3, 8} {
		s, err := filesync.New(filesync.Config{Tree: tree{&changing{l.Tier, l, times}},
			Targets: []filesync.Target{{Template: l.file("t"), File: l.file("f")}}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Sync(t.Context()); err != nil {
			t.Error(err)
		}
		if text, err := os.ReadFile(l.file("f")); string(text) != "0false0" {
			t.Errorf("%d changes: %q, %v", times, text, err)
		}
	}
}
