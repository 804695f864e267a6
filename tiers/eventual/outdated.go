package eventual

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/tiers"
)

const (
	// lastSyncFile holds the time of the last sync with another member, in Unix milliseconds.
	lastSyncFile = "last-sync"
	// maxStartAge is the age of the oldest records that a member serves after a start without first
	// reaching another member.
	maxStartAge = 30 * time.Second
)

// syncAge tracks how old this member's records are, across restarts.
//
// A member that was down or partitioned during a deployment has the instances from before it. If it
// starts first after an outage, its callers would replace their current lists with that old one.
// The member therefore serves no reads until it has synced with another member. The age counts from
// the last sync and not from the last stop, so restarts do not make old records look recent. It is
// checked only at the start: a running member keeps serving through an outage of any length.
type syncAge struct {
	last     atomic.Int64 // the time of the last sync, in Unix milliseconds
	outdated error        // non-nil if the records were too old at the start; set by loadSyncAge
}

// loadSyncAge determines the age of the saved records. If the time of the last sync is missing or
// corrupt, it uses the time of the journal's last write. A directory of a release up to 0.5.0 has
// only the latter.
func (t *Tier) loadSyncAge() {
	now := t.clocks.wall(time.Now())
	last := now
	if t.disk != nil && !t.disk.last.IsZero() {
		last = t.disk.last
	}
	if t.disk != nil {
		if millis, ok := t.readMillis(lastSyncFile); ok {
			last = time.UnixMilli(millis)
		}
		if millis, ok := t.readMillis(reportedSinceFile); ok {
			t.reportedSince.Store(millis)
		}
	}
	t.age.last.Store(last.UnixMilli())
	// A time in the future shows that the clock was set back, so the age is unknown.
	if t.cfg.SoleVoter != nil && now.Sub(last).Abs() > maxStartAge {
		t.age.outdated = fmt.Errorf("%w: this member last synced its eventual routes at %s, more than %v before it started: it serves them once it reaches another member", tiers.ErrUnavailable, last.UTC().Format(time.RFC3339), maxStartAge)
	}
}

// readMillis returns the time in a file of Config.Dir, or false if it is missing or corrupt.
func (t *Tier) readMillis(name string) (millis int64, ok bool) {
	b, _ := os.ReadFile(filepath.Join(t.cfg.Dir, name))
	millis, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	return millis, err == nil
}

// OutdatedErr returns an error that matches [tiers.ErrUnavailable] while this member refuses reads
// because its saved records are too old; see Config.SoleVoter. Otherwise it returns nil.
func (t *Tier) OutdatedErr() error {
	if t.age.outdated == nil || t.Synced() || t.cfg.SoleVoter() {
		return nil
	}
	return t.age.outdated
}

// saveSyncAge saves the time of the last sync whenever it has changed, until ctx is canceled. The
// file has a fixed size and is overwritten in place, so that a full disk does not prevent the
// write. It is not synced, because losing a write only makes the records look older.
func (t *Tier) saveSyncAge(ctx context.Context) {
	if t.disk == nil {
		return
	}
	tick := align.NewTicker(flushEvery)
	defer tick.Stop()
	saved, failed := int64(0), false
	for stopping := false; ; {
		t.noteReporting()
		if last := t.age.last.Load(); last != saved && t.cfg.Files.CheckAll() == nil {
			err := overwrite(filepath.Join(t.cfg.Dir, lastSyncFile), fmt.Appendf(nil, "%019d\n", last))
			if err == nil {
				saved = last
			} else if !failed {
				t.log.Warn("failed to save the time of the last sync; after a restart, this member may wait for another member before it serves eventual routes", "err", err)
			}
			failed = err != nil
		}
		if stopping {
			return
		}
		select {
		case <-ctx.Done():
			stopping = true
		case <-tick.C:
		}
	}
}

func overwrite(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}
