package server

import (
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// A file that cannot be parsed keeps the users of the last load, which must not predate a removal.
func TestIdleServerAppliesRemovalBeforeLaterSyntaxError(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const kept = "kept: {role: read, token: the-token-of-kept}\n"
		path := filepath.Join(t.TempDir(), "users.yaml")
		write(t, path, kept+"removed: {role: change, token: the-token-of-removed}\n")
		s, err := Listen(Config{Admin: AdminConfig{UsersFile: path}, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		var checked atomic.Bool
		s.ReportReloadErr(func() error {
			checked.Store(true)
			return nil
		})

		write(t, path, kept)
		time.Sleep(3 * time.Second)
		synctest.Wait() // a poll at this instant must not read a partly written file
		write(t, path, kept+"new: {")
		time.Sleep(3 * time.Second)
		if users := s.adminAuth.currentUsers(); len(users) != 1 || users[0].Name != "kept" {
			t.Errorf("users = %+v, want only kept", users)
		}
		if !checked.Load() {
			t.Error("the application's file was not checked, want a check without any request")
		}
	})
}
