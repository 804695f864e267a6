package mirror

import (
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers/mirror/disk"
)

const (
	// gather is how long changes are gathered before they go to the disk.
	gather = time.Second
	// leastPause is the shortest time between two rounds of writes, and pace bounds what they write
	// on average, in bytes a second: large copies that change all the time are saved less often.
	leastPause = 5 * time.Second
	pace       = 1 << 20
)

// saver keeps the copies of a Mirror on disk. Nothing is written while nothing changes. A nil saver
// does nothing.
type saver struct {
	m    *Mirror
	disk *disk.Disk
	log  *slog.Logger
	wake notify.Signal // something may have changed; capacity 1
	stop chan struct{} // closed by close
	done chan struct{} // closed when run has ended
	once sync.Once     // of close

	failed bool // the last round has, which was logged. Owned by run
}

func newSaver(m *Mirror) *saver {
	if m.cfg.Disk == nil {
		return nil
	}
	s := &saver{
		m: m, disk: m.cfg.Disk, log: m.log, wake: notify.NewSignal(),
		stop: make(chan struct{}), done: make(chan struct{}),
	}
	go s.run()
	return s
}

// tell says that something may have changed.
func (s *saver) tell() {
	if s == nil {
		return
	}
	s.wake.Set()
}

// close saves what has changed, and how recent all is: before the copies end.
func (s *saver) close() {
	if s != nil {
		s.once.Do(func() { close(s.stop) })
		<-s.done
	}
}

func (s *saver) run() {
	defer close(s.done)
	for {
		select {
		case <-s.wake:
		case <-s.stop:
			s.round(true)
			return
		}
		if !s.sleep(gather) {
			s.round(true)
			return
		}
		written, left := s.round(false)
		if left {
			s.tell()
		}
		if !s.sleep(max(leastPause, time.Duration(written)*time.Second/pace)) {
			s.round(true)
			return
		}
	}
}

// sleep returns false if the saver is to stop.
func (s *saver) sleep(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-s.stop:
		return false
	}
}

// round saves what has changed. left tells that something could not be saved yet.
func (s *saver) round(last bool) (written int64, left bool) {
	at := s.m.cfg.Home()
	if at.Name == "" { // no member has said yet which cluster it is
		return 0, true
	}
	news, err := s.disk.Meet(&at)
	if err == nil {
		written, left, err = s.copies(&at, news, last)
	}
	if err != nil && !s.failed && !errors.Is(err, disk.ErrBusy) {
		s.log.Warn("the state of this agent can't be kept on disk", "err", err)
	}
	s.failed = err != nil
	return written, left || s.failed
}

func (s *saver) copies(at *disk.Cluster, news, last bool) (written int64, left bool, err error) {
	var points []disk.Point
	var used []string
	for _, c := range s.m.Copies() {
		used = append(used, c.path)
		p, all, ok, unsaved := c.stored(at)
		left = left || unsaved
		if !ok {
			continue
		}
		if points = append(points, p); all == nil {
			continue
		}
		n, err := s.disk.Save(all)
		written, news = written+n, true
		if err != nil {
			c.save()
			return written, true, err
		}
	}
	if news || last && len(points) > 0 {
		n, err := s.disk.Index(points)
		if written += n; err != nil {
			return written, true, err
		}
	}
	return written, left, s.disk.Prune(used, s.m.cfg.Room)
}
