package sessions

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/lease"
	"github.com/strata-coord/strata/tiers"
)

// checkpointLog is a replicated tree that has caught up once zxid is set.
type checkpointLog struct {
	Replicated
	zxid tiers.Zxid
	end  func(tiers.SessionID)
}

func (l *checkpointLog) Zxid() tiers.Zxid                     { return l.zxid }
func (l *checkpointLog) Freshness() (time.Duration, bool)     { return 0, l.zxid != 0 }
func (l *checkpointLog) OnSessionEnd(f func(tiers.SessionID)) { l.end = f }

// Before it has replayed its log, a restarted member uses the checkpoint to determine whether a
// session owns ephemeral znodes, owns none, or is unknown.
func TestCheckpointClassifiesSessionsAfterRestart(t *testing.T) {
	const owner, expired, reader = 1, 2, 3
	path, log := filepath.Join(t.TempDir(), "ownership"), new(checkpointLog)
	c, err := OpenCheckpoint(path, log)
	if err != nil {
		t.Fatal(err)
	}
	restartAt := func(zxid tiers.Zxid) {
		log.zxid = zxid
		if err := c.Save(func() []tiers.SessionID { return []tiers.SessionID{owner} }); err != nil {
			t.Fatal(err)
		}
		log.zxid = 0
		if c, err = OpenCheckpoint(path, log); err != nil {
			t.Fatal(err)
		}
	}
	want := func(id tiers.SessionID, seen tiers.Zxid, want time.Time) {
		t.Helper()
		if got := c.beforeRestart().Deadline(id, seen); !got.Equal(want) {
			t.Errorf("session %v at zxid %v: deadline %v, want %v", id, seen, got, want)
		}
	}
	want(reader, 5, lease.Unknown())
	log.end(expired)
	restartAt(10)
	want(owner, 5, lease.Unconfirmed())
	want(expired, 5, lease.Unknown())
	want(reader, 10, time.Time{})
	want(reader, 11, lease.Unknown())

	for i := range 4096 { // as many as a checkpoint lists
		log.end(tiers.SessionID(100 + i))
	}
	restartAt(20)
	want(expired, 5, lease.Unknown()) // no longer listed, but below the floor
	want(reader, 15, time.Time{})
}
