package mirror

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

const (
	// saveDelay is how long changes are batched before they are written to disk.
	saveDelay = time.Second
	// minSaveInterval is the minimum time between two saves, and saveBytesPerSecond limits the
	// average write rate. A large subtree that changes constantly is therefore saved less often.
	minSaveInterval    = 5 * time.Second
	saveBytesPerSecond = 1 << 20
)

// saver writes a Mirror's cached subtrees to disk in the background. It writes only after changes.
// The methods of a nil saver do nothing.
type saver struct {
	m    *Mirror
	disk *disk.Disk
	log  *slog.Logger
	wake notify.Signal // signals that the cache may have changed
	stop context.CancelFunc
	done chan struct{} // closed when run has returned

	failed bool // the last save failed and was logged; used only by run
}

func newSaver(m *Mirror) *saver {
	if m.cfg.Disk == nil {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	s := &saver{
		m: m, disk: m.cfg.Disk, log: m.log, wake: notify.NewSignal(),
		stop: stop, done: make(chan struct{}),
	}
	go s.run(ctx)
	return s
}

// notify schedules a save because the cache may have changed.
func (s *saver) notify() {
	if s == nil {
		return
	}
	s.wake.Set()
}

// close performs a final save, including the current freshness of every subtree, and stops the
// saver. It must be called before the subtrees are dropped.
func (s *saver) close() {
	if s != nil {
		s.stop()
		<-s.done
	}
}

func (s *saver) run(ctx context.Context) {
	defer close(s.done)
	defer s.round(true)
	for s.wake.Wait(ctx) == nil && retry.Sleep(ctx, saveDelay) == nil {
		written, left := s.round(false)
		if left {
			s.notify()
		}
		pause := max(minSaveInterval, time.Duration(written)*time.Second/saveBytesPerSecond)
		if retry.Sleep(ctx, pause) != nil {
			return
		}
	}
}

// cluster describes the connected cluster, for storing with the cached subtrees.
func (s *saver) cluster() disk.Cluster {
	up := s.m.up
	at := disk.Cluster{Who: s.disk.Who(), Contracts: make(map[string]tiers.Contract)}
	at.Name, at.Members = up.Whereabouts()
	for _, prefix := range up.Prefixes() {
		at.Contracts[prefix] = up.Contract(prefix)
	}
	return at
}

// round writes the changed subtrees to disk. It returns the number of bytes written, and whether
// some changes could not be saved yet.
func (s *saver) round(last bool) (written int64, left bool) {
	at := s.cluster()
	if at.Name == "" { // no member has reported the cluster ID yet
		return 0, true
	}
	news, err := s.disk.Meet(&at)
	if err == nil {
		written, left, err = s.copies(&at, news, last)
	}
	if err != nil && !s.failed && !errors.Is(err, disk.ErrBusy) {
		s.log.Warn("failed to save the agent's cache to disk", "err", err)
	}
	s.failed = err != nil
	return written, left || s.failed
}

func (s *saver) copies(at *disk.Cluster, news, last bool) (written int64, left bool, err error) {
	var points []disk.Point
	var used []string
	for _, c := range s.m.allCopies() {
		used = append(used, c.path)
		p, all, ok, unsaved := c.stored(at)
		left = left || unsaved
		if !ok {
			continue
		}
		points = append(points, p)
		if all == nil {
			continue
		}
		n, err := s.disk.Save(all)
		written, news = written+n, true
		if err != nil {
			c.markUnsaved()
			return written, true, err
		}
	}
	if news || last && len(points) > 0 {
		n, err := s.disk.Index(points)
		written += n
		if err != nil {
			return written, true, err
		}
	}
	return written, left, s.disk.Prune(used, s.m.cfg.Room)
}
