package coordtest_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
)

// keyWarnings is a log handler that fails the test for each warning about the cluster key.
type keyWarnings struct{ t *testing.T }

func (keyWarnings) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelWarn }
func (h keyWarnings) WithAttrs([]slog.Attr) slog.Handler         { return h }
func (h keyWarnings) WithGroup(string) slog.Handler              { return h }

func (h keyWarnings) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "cluster key") {
		h.t.Errorf("unexpected warning: %s", r.Message)
	}
	return nil
}

func TestMemberDoesNotWarnAboutClusterKey(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Logger = slog.New(keyWarnings{t})
		}))
	})
}
