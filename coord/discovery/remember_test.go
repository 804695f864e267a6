package discovery_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func TestWatcherStartsFromRememberInFileDuringOutage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		dir := t.TempDir()
		file := filepath.Join(dir, "api.json")
		follow := func(ctx context.Context) (*discovery.Watcher, error) {
			return discovery.Follow(ctx, c.member(), service, discovery.RememberIn(file))
		}
		c.put("a:1", "b:1")
		w, err := follow(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		c.put("c:1")
		advance(time.Minute)
		w.Close()

		down := fmt.Errorf("%w: no member", tiers.ErrUnavailable)
		c.SetUnavailable(down)
		begun := time.Now()
		w, err = follow(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if took := time.Since(begun); took > 3*time.Second {
			t.Errorf("Follow() took %v, want at most 3s", took)
		}
		wantSet(t, w, discovery.KeptCut, "a:1 b:1 c:1")
		if !errors.Is(w.Set().Err(), tiers.ErrUnavailable) {
			t.Errorf("Set().Err() = %v, want ErrUnavailable", w.Set().Err())
		}
		advance(time.Hour)
		wantSet(t, w, discovery.KeptCut, "a:1 b:1 c:1")
		c.SetUnavailable(nil)
		c.remove("a:1")
		c.put("d:1")
		advance(time.Minute)
		wantSet(t, w, discovery.Live, "b:1 c:1 d:1")

		write := func(content string) {
			if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write(`{"service":"/services/web"}`)
		if _, err := follow(t.Context()); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Follow() with another service's file = %v, want ErrBadArguments", err)
		}
		write("{") // a corrupt file is reported only if it is needed, and is replaced
		c.SetUnavailable(down)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := follow(ctx); !errors.Is(err, tiers.ErrUnavailable) ||
			!strings.Contains(err.Error(), "api.json") {
			t.Errorf("Follow() with a corrupt file and no cluster = %v, want ErrUnavailable with the file name",
				err)
		}
		c.SetUnavailable(nil)
		again, err := follow(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		again.Close()
		if b, err := os.ReadFile(file); err != nil || !strings.Contains(string(b), "d:1") {
			t.Errorf("file = %s, %v, want the current instances", b, err)
		}
		file = filepath.Join(dir, "missing", "api.json")
		if _, err := follow(t.Context()); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("Follow() with a missing directory = %v, want ErrNotExist", err)
		}
		files, err := os.ReadDir(dir)
		if err != nil || len(files) != 1 {
			t.Errorf("directory entries = %v, %v, want only api.json", files, err)
		}
	})
}
