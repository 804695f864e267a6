//go:build unix

package settings

import (
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/document"
)

func TestSyncEntrySetsHookTimeout(t *testing.T) {
	parse := func(keys string) (sets FileSets, err error) {
		entries, err := document.ParseEntries([]byte("sync: [{files: /config/a=a" + keys + "}]"))
		if err != nil {
			t.Fatal(err)
		}
		err = sets.setYAML(entries[0].Value)
		return sets, err
	}
	for keys, want := range map[string]time.Duration{
		"":                   time.Minute,
		", hook-timeout: 5m": 5 * time.Minute,
		", hook-timeout: 1d": 24 * time.Hour,
	} {
		sets, err := parse(keys)
		if err != nil {
			t.Fatalf("entry with %q: %v", keys, err)
		}
		if got := sets[0].HookTimeout; got != want {
			t.Errorf("entry with %q has the timeout %v, want %v", keys, got, want)
		}
	}
	for _, value := range []string{"0", "-1s", "300", "25h"} {
		_, err := parse(", hook-timeout: " + value)
		if err == nil || !strings.Contains(err.Error(), "want a positive duration") {
			t.Errorf("entry with the timeout %s: error = %v, want a refusal", value, err)
		}
	}
}
