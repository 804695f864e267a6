package filesync_test

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

func TestSecondSyncerLeavesUpdateInProgressAlone(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "new")
	l.write("a", "old")
	signals := t.TempDir()
	first := make(chan error, 1)
	go func() {
		first <- l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"),
			Exec: "cd '" + signals + "'; touch reloading; until [ -e finish ]; do sleep 0.05; done; exit 1"})
	}()
	polltest.Until(t, "the first reload runs", 10*time.Millisecond, time.Minute, func() bool {
		_, err := os.Stat(signals + "/reloading")
		return err == nil
	})
	second, err := filesync.New(filesync.Config{Tree: tree{l.Tier},
		Targets: oneTarget("/config/a", l.file("a"))})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err = second.Sync(ctx)
	l.expectError(err, "another process is syncing this file")
	if err := os.WriteFile(signals+"/finish", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	l.expectError(<-first, "previous files restored")
	l.expectFiles(".a.strata-reload=", "a=old")
	if _, err := second.Sync(t.Context()); err != nil {
		t.Errorf("Sync after the other update = %v, want success", err)
	}
	l.expectFiles("a=new")
}
