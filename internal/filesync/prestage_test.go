package filesync_test

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rollout"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/platform"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

const (
	canaryPath = "/config/canary"
	noFile     = "(no file)"
)

// follow syncs canaryPath to file on web-0, until stop is called. Its check rejects "invalid",
// and all content while the installed file is "broken".
func (h *hosts) follow(file string) (stop func()) {
	h.Helper()
	return h.followTargets(filesync.Config{
		Targets: oneTarget(canaryPath, file),
		Check:   `! grep -q invalid "$STRATA_FILE" && ! grep -qs broken "$STRATA_TARGET"`,
		Exec:    `cat "$STRATA_FILES" > "$STRATA_FILES.loaded" || rm "$STRATA_FILES.loaded"`,
	})
}

// followTargets runs a Syncer on web-0, until stop is called.
func (h *hosts) followTargets(c filesync.Config) (stop func()) {
	h.Helper()
	c.Tree = config.On(h, config.Host{Name: "web-0"})
	s, err := filesync.New(c)
	if err != nil {
		h.Fatal(err)
	}
	ctx, cancel := context.WithCancel(h.Context())
	var work sync.WaitGroup
	work.Go(func() { s.Follow(ctx, func([]string, error) {}) })
	return func() {
		cancel()
		work.Wait()
	}
}

// expectLoaded waits a few seconds, and checks a file and the content that its service has loaded.
func (h *hosts) expectLoaded(file, want string) {
	h.Helper()
	<-time.After(6 * time.Second)
	for _, name := range []string{file, file + ".loaded"} {
		got, err := os.ReadFile(name)
		if err != nil {
			got = []byte(noFile)
		}
		if string(got) != want {
			h.Errorf("%s = %q, want %q", filepath.Base(name), got, want)
		}
	}
}

// awaitEnd waits until a rollout has ended. That takes one step of the controller longer if the
// rollout began just after a step.
func (h *hosts) awaitEnd(name string) {
	h.Helper()
	polltest.Until(h, "the end of rollout "+name, 10*time.Millisecond, time.Minute, func() bool {
		r, err := rollout.Get(h.Context(), h, name)
		return err == nil && r.State.Ended()
	})
}

func (h *hosts) expectReportedBack(name string) {
	h.Helper()
	all, err := rollout.Hosts(h.Context(), h, name)
	if err != nil || len(all) != 1 || !all[0].Back {
		h.Errorf("Hosts = %+v, %v, want one that has returned to the previous values", all, err)
	}
}

// readHidden returns the hidden files beside file, by path.
func readHidden(h *hosts, file string) map[string][]byte {
	h.Helper()
	names, _ := filepath.Glob(filepath.Dir(file) + "/.*")
	hidden := make(map[string][]byte)
	for _, name := range names {
		text, err := os.ReadFile(name)
		if err != nil {
			h.Fatal(err)
		}
		hidden[name] = text
	}
	return hidden
}

func TestPassesDuringStageKeepFileFromBeforeStage(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	file := filepath.Join(t.TempDir(), "file")
	onHosts(t, 0, filesync.Config{}, func(h *hosts) {
		h.put(canaryPath, "1")
		defer h.follow(file)()
		h.expectLoaded(file, "1")
		h.put(canaryPath, "")
		h.stageValue("r", canaryPath, "2")
		<-time.After(6 * time.Second)
		h.expectLoaded(file, "2")

		// The first pass repairs the file, and the second fails.
		for _, c := range []struct{ edit, want string }{{"edited", "2"}, {"broken", "broken"}} {
			if err := os.WriteFile(file, []byte(c.edit), 0o600); err != nil {
				h.Fatal(err)
			}
			h.put(canaryPath+"/"+c.edit, "") // starts a pass
			<-time.After(2 * time.Second)
			if got, err := os.ReadFile(file); string(got) != c.want {
				h.Errorf("file after the edit %q = %q, %v, want %q", c.edit, got, err, c.want)
			}
		}
		if _, err := rollout.Withdraw(h.Context(), h, "r", "", ""); err != nil {
			h.Fatal(err)
		}
		h.expectLoaded(file, "1")
	})
}

func TestCanaryFileReturnsToContentFromBeforeStage(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	for name, c := range map[string]struct {
		stored            []string // the successive values before the stage
		promoted, restart bool
		want              string
	}{
		"empty":                  {stored: []string{"1", ""}, want: "1"},
		"invalid":                {stored: []string{"1", "invalid"}, want: "1"},
		"valid":                  {stored: []string{"1"}, want: "1"},
		"never valid":            {stored: []string{""}, want: noFile},
		"missing":                {want: noFile},
		"restart":                {stored: []string{"1", ""}, restart: true, want: "1"},
		"promotion":              {stored: []string{"1", ""}, promoted: true, want: "2"},
		"promotion with restart": {stored: []string{"1", ""}, promoted: true, restart: true, want: "2"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "file")
			onHosts(t, 0, filesync.Config{}, func(h *hosts) {
				stop := h.follow(file)
				defer func() { stop() }()
				for _, value := range c.stored {
					h.put(canaryPath, value)
					<-time.After(3 * time.Second)
				}
				h.stageValue("r", canaryPath, "2")
				<-time.After(6 * time.Second)
				h.expectLoaded(file, "2")

				var sidecars map[string][]byte
				if c.promoted {
					sidecars = readHidden(h, file)
					h.awaitEnd("r")
					h.put(canaryPath, "invalid")
				}
				if c.restart {
					stop()
					for name, text := range sidecars { // as if the process had missed the promotion
						if err := os.WriteFile(name, text, 0o600); err != nil {
							h.Fatal(err)
						}
					}
				}
				if !c.promoted {
					if _, err := rollout.Withdraw(h.Context(), h, "r", "", ""); err != nil {
						h.Fatal(err)
					}
				}
				if c.restart {
					stop = h.follow(file)
				}
				h.expectLoaded(file, c.want)
				<-time.After(time.Minute)
				h.expectLoaded(file, c.want)
				if !c.promoted && !c.restart {
					h.expectReportedBack("r")
				}
				stop()
				if left := readHidden(h, file); len(left) > 0 {
					h.Errorf("hidden files after the rollout = %q, want none", left)
				}
			})
		})
	}
}

func TestRollbackRestoresOnlyFilesOfItsRelease(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	dir := t.TempDir()
	onHosts(t, 0, filesync.Config{}, func(h *hosts) {
		var targets []filesync.Target
		for _, name := range []string{"back", "promoted", "staged", "set"} {
			h.put("/config/"+name, "1")
			targets = append(targets, oneTarget("/config/"+name, filepath.Join(dir, name))...)
		}
		defer h.followTargets(filesync.Config{Targets: targets})()
		<-time.After(3 * time.Second)

		h.stageValue("promoted", "/config/promoted", "2")
		<-time.After(15 * time.Second)
		h.stageValue("back", "/config/back", "2")
		h.stageValue("staged", "/config/staged", "2")
		h.put("/config/set", "2")
		h.awaitEnd("promoted")
		h.expectState("promoted", rollout.Released)

		h.put("/config/back", "") // rolls the release back, and makes every pass fail
		<-time.After(6 * time.Second)
		h.expectState("back", rollout.Back)
		for name, want := range map[string]string{"back": "1", "promoted": "2", "staged": "2", "set": "2"} {
			if got, err := os.ReadFile(filepath.Join(dir, name)); string(got) != want {
				h.Errorf("file %s = %q, %v, want %q", name, got, err, want)
			}
		}
	})
}

func TestRollbackOfSecondReleaseRestoresSharedFile(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	file := filepath.Join(t.TempDir(), "file")
	onHosts(t, 0, filesync.Config{}, func(h *hosts) {
		writeBeside(h, file, map[string]string{
			"file.tmpl": `{{ value "/config/a" }}{{ or (value "/config/b") (fail "empty") }}`,
		})
		defer h.followTargets(filesync.Config{
			Targets: []filesync.Target{{Template: file + ".tmpl", File: file}},
		})()
		expect := func(want string) {
			h.Helper()
			<-time.After(6 * time.Second)
			if got, err := os.ReadFile(file); string(got) != want {
				h.Errorf("file = %q, %v, want %q", got, err, want)
			}
		}
		expect("11")
		h.stageValue("first", "/config/a", "2")
		expect("21")
		h.stageValue("second", "/config/b", "2")
		expect("22")
		h.put("/config/b", "")
		expect("11")

		if err := os.Remove(file); err != nil {
			h.Fatal(err)
		}
		<-time.After(time.Minute)
		expect("11") // a failed pass recreates the file
	})
}

func TestFileOfUnknownReleaseIsRestored(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	file := filepath.Join(t.TempDir(), "file")
	onHosts(t, 0, filesync.Config{}, func(h *hosts) {
		writeBeside(h, file, map[string]string{
			"file": "2", ".file.strata-prestage": "1", ".file.strata-releases": "unknown",
		})
		defer h.follow(file)()
		h.expectLoaded(file, "1")
	})
}

// Another user may be able to write to the file's directory.
func TestNamesOfReleasesAreNotReadThroughLink(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	file := filepath.Join(t.TempDir(), "file")
	onHosts(t, 0, filesync.Config{}, func(h *hosts) {
		writeBeside(h, file, map[string]string{
			"file": "2", ".file.strata-prestage": "1", "private": "unknown",
		})
		if err := os.Symlink("private", filepath.Dir(file)+"/.file.strata-releases"); err != nil {
			h.Fatal(err)
		}
		defer h.follow(file)()
		<-time.After(3 * time.Second)
		if got, err := os.ReadFile(file); string(got) != "2" {
			h.Errorf("file = %q, %v, want it unchanged, because no release is named", got, err)
		}

		h.put(canaryPath, "3")
		h.expectLoaded(file, "3")
		if left := readHidden(h, file); len(left) > 0 {
			h.Errorf("hidden files after a successful pass = %q, want none", left)
		}
	})
}

// writeBeside creates files with the given names and contents in the directory of file.
func writeBeside(h *hosts, file string, contents map[string]string) {
	h.Helper()
	for name, text := range contents {
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), name), []byte(text), 0o600); err != nil {
			h.Fatal(err)
		}
	}
}
