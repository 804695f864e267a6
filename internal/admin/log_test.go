package admin

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/audit"
)

func TestAuditedWritesDoNotDisplaceRecentMessages(t *testing.T) {
	var recent Log
	var out strings.Builder
	log := recent.Over(slog.New(slog.NewTextHandler(&out, nil))).With("member", "one")
	log.Warn("the disk is slow")
	for range keptLines {
		log.Info(audit.WriteMessage)
	}
	if got := recent.Lines(); len(got) != 1 || !strings.Contains(got[0], "the disk is slow") {
		t.Errorf("Lines() = %q, want only the warning", got)
	}
	if got := strings.Count(out.String(), audit.WriteMessage); got != keptLines {
		t.Errorf("the output has %d audit records, want %d", got, keptLines)
	}
}
