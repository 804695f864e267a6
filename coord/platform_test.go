package coord

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/testkit/simnet"
)

func TestOnlyRealMembersOnWindowsWarnAboutProduction(t *testing.T) {
	for _, c := range []struct {
		name, goos string
		cfg        Config
		warnings   int
	}{
		{"member", "windows", Config{}, 1},
		{"instance", "windows", Config{Role: Auto}, 1},
		{"agent", "windows", Config{Role: Agent}, 0},
		{"simulated member", "windows", Config{Network: simnet.New(1).Host("10.0.0.1")}, 0},
		{"member", "linux", Config{}, 0},
		{"member", "darwin", Config{}, 0},
	} {
		var log strings.Builder
		c.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		c.cfg.warnAboutPlatform(c.goos)
		if got := strings.Count(log.String(), "not for production"); got != c.warnings {
			t.Errorf("%s on %s logs %d warnings, want %d", c.name, c.goos, got, c.warnings)
		}
	}
}
