package filesync_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

// stageValue stages one value on web-0.
func (h *hosts) stageValue(name, path, value string) {
	h.Helper()
	_, err := rollout.Begin(h.Context(), h,
		release.Release{Name: name, Changes: []release.Change{{Path: path, Value: []byte(value)}}},
		rollout.How{For: 20 * time.Second, Stages: []rollout.Stage{{Hosts: []string{"web-0"}}}})
	if err != nil {
		h.Fatal(err)
	}
}

func (h *hosts) expectState(name string, want rollout.State) {
	h.Helper()
	if r, err := rollout.Get(h.Context(), h, name); err != nil || r.State != want {
		h.Errorf("release %s is %s (%s), %v; want %s", name, r.State, r.Why, err, want)
	}
}

// The bake time is the period for which a staged value is observed before it is released. A restart
// counts as an exit.
func TestReleaseIsRolledBackIfServiceExitsDuringBakeTime(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	for _, event := range []string{"none", "exit", "restart"} {
		t.Run(event, func(t *testing.T) {
			c := filesync.Config{Signal: "URG", PIDFile: t.TempDir() + "/pid"} // sleep ignores URG
			start := func() (stop func()) {
				service := exec.CommandContext(context.Background(), "sleep", "600")
				if err := service.Start(); err != nil {
					t.Fatal(err)
				}
				pid := fmt.Append(nil, service.Process.Pid)
				if err := os.WriteFile(c.PIDFile, pid, 0o600); err != nil {
					t.Error(err)
				}
				return func() { _, _ = service.Process.Kill(), service.Wait() }
			}
			stop := start()
			defer stop()
			onHosts(t, 1, c, func(h *hosts) {
				h.expectUpdated()
				h.stageValue("r", "/config/a", "2")
				time.Sleep(18 * time.Second)
				want := rollout.Released
				if event == "restart" {
					defer start()()
				}
				if event != "none" {
					stop()
					want = rollout.Back
					h.expectUpdated()
				}
				time.Sleep(time.Minute)
				h.expectState("r", want)
			})
		})
	}
}

func TestBadReleaseDoesNotRollBackConcurrentRelease(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	for _, names := range [][2]string{{"good", "bad"}, {"bad", "good"}} {
		for _, gap := range []time.Duration{0, 10 * time.Second} {
			t.Run(fmt.Sprint(names, gap), func(t *testing.T) {
				onHosts(t, 1, filesync.Config{Check: `! grep -q bad "$STRATA_FILE"`}, func(h *hosts) {
					h.expectUpdated()
					h.stageValue("first", "/config/a", names[0])
					time.Sleep(gap)
					h.stageValue("second", "/config/b", names[1])
					time.Sleep(time.Minute)
					want := map[string]rollout.State{"good": rollout.Released, "bad": rollout.Back}
					h.expectState("first", want[names[0]])
					h.expectState("second", want[names[1]])
				})
			})
		}
	}
}

func TestUnrelatedReleasesDoNotResetRetryBackoff(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	onHosts(t, 1, filesync.Config{}, func(h *hosts) {
		h.put("/config/empty", "") // expectError every pass
		s, err := filesync.New(filesync.Config{Tree: config.On(h, config.Host{Name: "other"}),
			Targets: oneTarget("/config/empty", h.dirs[0]+"/empty")})
		if err != nil {
			h.Fatal(err)
		}
		ctx, cancel := context.WithCancel(h.Context())
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		var passes atomic.Int32
		wg.Go(func() { s.Follow(ctx, func([]string, error) { passes.Add(1) }) })
		time.Sleep(2 * time.Minute)
		h.stageValue("related", "/config/empty", "2")
		time.Sleep(10 * time.Second)
		passes.Store(0)
		for i := range 4 {
			h.stageValue(fmt.Sprint("r", i), fmt.Sprint("/config/unrelated", i), "2")
			time.Sleep(2 * time.Second)
		}
		if n := passes.Load(); n != 0 {
			h.Errorf("unrelated releases caused %d retries", n)
		}
	})
}
