package agent

import (
	"fmt"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// A DNS listener reads a path for each name that it is asked for.
func TestOfflineMissesDoNotDisplaceSavedSubtrees(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.do(create("/config", ""), create("/config/a", "saved"))
		a := c.open(Config{Dir: dir, Mirror: []string{"/config/a"}})
		time.Sleep(time.Minute)
		c.kill(0)
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}

		a = c.open(Config{Dir: dir})
		time.Sleep(time.Minute)
		for i := range 4000 {
			path := fmt.Sprintf("/config/unknown%d", i)
			if _, _, err := a.Get(t.Context(), path); err == nil {
				t.Fatalf("Get(%s) succeeded, want an error", path)
			}
		}
		if got, _, err := a.Get(t.Context(), "/config/a"); err != nil || string(got) != "saved" {
			t.Errorf("Get(/config/a) = %q, %v, want the saved value", got, err)
		}
	})
}
