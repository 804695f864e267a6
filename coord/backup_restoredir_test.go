package coord

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/datadir"
	"github.com/strata-coord/strata/tiers"
)

func TestRestoreDirIsRepeatableUntilMemberStarts(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		old := w.addNode(Config{Name: "one", Dir: t.TempDir()})
		ready(t, old)
		other := backup(t, old)
		do(t, old.Tier(), 0, create("/kept", tiers.Persistent))
		raw := backup(t, old)
		cfg := Config{Name: "fresh", Dir: t.TempDir(), Bind: "10.0.0.9:7400", Network: w.net.Host("10.0.0.9")}
		restore := func(raw []byte) error { return second(RestoreDir(t.Context(), bytes.NewReader(raw), cfg)) }
		failOnError(t, restore(raw))

		// Undo the last step, as if the restore had been interrupted before it.
		failOnError(t, os.Rename(filepath.Join(cfg.Dir, datadir.MetaFile), filepath.Join(cfg.Dir, "restoring.json")))
		for _, role := range []Role{Voter, Auto} {
			cfg := cfg
			cfg.Role = role
			if _, err := Open(t.Context(), cfg); !errors.Is(err, ErrForeignDir) || !strings.Contains(err.Error(), "repeat") {
				t.Errorf("Open of an interrupted restore as %s = %v, want advice to repeat it", role, err)
			}
		}
		if err := restore(other); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("RestoreDir of another backup = %v, want ErrNotEmpty", err)
		}
		failOnError(t, restore(raw))
		failOnError(t, restore(raw))

		n := openNode(t, cfg)
		ready(t, n)
		do(t, n.Tier(), 0, create("/kept/child", tiers.Persistent))
		failOnError(t, n.Close())
		if err := restore(raw); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("RestoreDir after the member has served = %v, want ErrNotEmpty", err)
		}
	})
}
