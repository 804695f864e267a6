package eventual

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/atomicfile"
	"github.com/strata-coord/strata/internal/freespace"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// ErrCorrupt: a file of the eventual tier is not what was written.
var ErrCorrupt = errors.New("eventual: file is corrupt")

const (
	journalFile     = "records.journal"
	incarnationFile = "incarnation"
	// flushOwn is how long after a write of this member its disk has it, and flushEvery how long
	// after one of another member, whose disk has it too.
	flushOwn   = 50 * time.Millisecond
	flushEvery = time.Second
	// A journal is rewritten when it is longer than minRewrite and than rewriteAt times its length
	// after the last time.
	minRewrite = 16 << 20
	rewriteAt  = 4
	// retryDisk is how long after a failure the disk is tried again.
	retryDisk = time.Second
	// noteEvery is how often what is known is written, if anything was.
	noteEvery = 10 * time.Second
)

// journal keeps the records across restarts: ephemerals too, as their clients' sessions may outlive
// the member's stop. A frame is: magic, length and CRC-32C of what follows (4 bytes each,
// big-endian), a message. Writes are flushed in the background: what a crash takes from the last
// moments comes back from the other members. Each frame is durable before the next is written, so
// only the last one can be torn. What is superseded goes at each start, and when it is most of the
// file, where there is room for both files at once.
//
// Every now and then, and at a stop, a frame also has the version vector: so the others need to
// send only what has changed since.
type journal struct {
	path        string
	log         *slog.Logger
	clocks      *clocks // nil: time.Now
	incarnation uint64
	stop        chan struct{}
	done        chan struct{}
	own         notify.Signal // capacity 1; a write of this member was queued
	space       *freespace.Watch
	// all is everything that is to be kept, and known the version vector; set by start. The vector
	// is asked for first: what it covers has been appended then, or is in all.
	all   func() []*crdt.Record
	known func() *parcel
	last  time.Time // when the last start was known to run; zero: there was none

	// The file is its opener's until start, then the goroutine's.
	file *os.File
	size int64 // of the whole frames
	base int64 // size after the last rewrite
	// failed is when a write failed; then what was queued is dropped, and all is rewritten after a
	// while.
	failed time.Time
	looked time.Time // when a rewrite was last found to be not worth it, or not possible
	noted  time.Time // when the vector was last written
	fresh  bool      // records were written since

	mu    sync.Mutex
	queue []*crdt.Record // guarded by mu
	bytes uint64         // guarded by mu; that were queued, and are not in what space has measured
}

// openJournal reads what is there; start has to follow, or close.
func openJournal(
	dir string, into *crdt.Map, space *freespace.Watch, clocks *clocks, log *slog.Logger,
) (*journal, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("eventual: make directory %s: %w", dir, err)
	}
	j := &journal{path: filepath.Join(dir, journalFile), space: space, log: log, clocks: clocks,
		stop: make(chan struct{}), done: make(chan struct{}), own: notify.NewSignal()}
	space.Holds = func() uint64 { return uint64(j.size) }
	size, err := j.replay(into)
	if err != nil {
		return nil, err
	}
	j.measure()
	now := clocks.wall(time.Now())
	if j.incarnation, err = nextIncarnation(filepath.Join(dir, incarnationFile), now); err != nil {
		return nil, err
	}
	rs := recordsOf(into)
	if size == 0 || fits(sizeOf(rs), j.space.Now()) {
		known := &parcel{known: into.Known(), relayed: into.Relayed(), time: j.last.UnixMilli()}
		if err = j.rewrite(rs, known); err == nil || size == 0 {
			return j, err
		}
		log.Warn("the journal stays as long as it was", "file", j.path, "err", err)
	}
	return j, j.goOn(size, sizeOf(rs))
}

func recordsOf(m *crdt.Map) (rs []*crdt.Record) {
	m.All(func(r *crdt.Record) bool {
		rs = append(rs, r)
		return true
	})
	return rs
}

// start begins to write in the background.
func (j *journal) start(all func() []*crdt.Record, known func() *parcel) {
	if j != nil {
		j.all, j.known = all, known
		go j.run()
	}
}

// Check tells whether Open would find the files in dir whole. It changes nothing.
func Check(dir string, log *slog.Logger) error {
	if _, err := lastIncarnation(filepath.Join(dir, incarnationFile)); err != nil {
		return err
	}
	if _, err := readMembers(dir); err != nil {
		return err
	}
	if _, err := readSequences(filepath.Join(dir, sequencesFile)); err != nil {
		return err
	}
	j := &journal{path: filepath.Join(dir, journalFile), log: log}
	_, err := j.replay(crdt.New())
	return err
}

// lastIncarnation is that of the start before; 0 if there was none.
func lastIncarnation(path string) (uint64, error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("eventual: read %s: %w", path, err)
	}
	n, err := strconv.ParseUint(strings.TrimSpace(string(b)), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%w: %s: it is not a number: put the file back from a backup, or start with "+
			"an empty directory and let the cluster fill it", ErrCorrupt, path)
	}
	return n, nil
}

// nextIncarnation counts this start, durably. It is not behind the clock, so that a directory that
// was put back from a backup does not repeat what the others have seen.
func nextIncarnation(path string, now time.Time) (uint64, error) {
	n, err := lastIncarnation(path)
	if err != nil {
		return 0, err
	}
	n = max(n+1, uint64(now.UnixMilli()))
	return n, replaceFile(path, []byte(strconv.FormatUint(n, 10)+"\n"))
}

// replaceFile atomically and durably replaces a private file.
func replaceFile(path string, b []byte) error {
	if err := atomicfile.WriteFile(path, b, 0o600); err != nil {
		return fmt.Errorf("eventual: write %s: %w", path, err)
	}
	return nil
}

// replay reads the file, and tells how long it is without a last write that was torn.
func (j *journal) replay(into *crdt.Map) (size int64, err error) {
	b, err := os.ReadFile(j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("eventual: read %s: %w", j.path, err)
	}
	at := 0
	now := j.clocks.wall(time.Now())
	into.Limit(clock(now.Add(maxAhead).UnixMilli()))
	for at < len(b) {
		p, n, err := readFrame(b[at:])
		if errors.Is(err, errVersion) {
			return 0, fmt.Errorf("eventual: %s at byte %d: %w: a newer program has written it: start that one",
				j.path, at, err)
		}
		if err != nil {
			if wholeFrameAfter(b[at:]) || at == 0 && noise(b) {
				return 0, fmt.Errorf("%w: %s at byte %d: %w: move the file away to start without it; the "+
					"other members still have what it held", ErrCorrupt, j.path, at, err)
			}
			j.log.Warn("the last write before the member stopped is not whole; it is dropped",
				"file", j.path, "bytes", len(b)-at, "err", err)
			break
		}
		j.merge(into, p, now)
		at += n
	}
	return int64(at), nil
}

// merge takes in what a frame has. Tombstones count from when they were written, if that is past.
func (j *journal) merge(into *crdt.Map, p *parcel, now time.Time) {
	last := p.time
	for _, r := range p.records {
		into.At(min(r.Clock, clock(now.UnixMilli())))
		if p.old {
			into.MergeRelayed(r)
			last = max(last, r.Mtime)
		} else {
			into.Merge(r)
		}
	}
	into.Learn(p.known)
	into.LearnRelayed(p.relayed)
	if t := time.UnixMilli(last); last > 0 && t.After(j.last) {
		j.last = t
	}
}

// rewrite makes the file hold rs, and what is known with them, and nothing else.
func (j *journal) rewrite(rs []*crdt.Record, known *parcel) error {
	fs, err := frames(rs, known)
	if err != nil {
		return fmt.Errorf("eventual: write %s: %w", j.path, err)
	}
	b := bytes.Join(fs, nil)
	if err := replaceFile(j.path, b); err != nil {
		return err
	}
	f, err := os.OpenFile(j.path, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("eventual: open %s: %w", j.path, err)
	}
	if j.file != nil {
		err = j.file.Close()
	}
	j.file, j.size, j.base = f, int64(len(b)), int64(len(b))
	if err != nil {
		return fmt.Errorf("eventual: close %s: %w", j.path, err)
	}
	return nil
}

// append queues what is to be kept; own: this member wrote it. It does no I/O.
func (j *journal) append(rs []*crdt.Record, own bool) {
	if j == nil || len(rs) == 0 {
		return
	}
	if own {
		defer j.own.Set()
	}
	size := sizeOf(rs)
	j.mu.Lock()
	j.queue = append(j.queue, rs...)
	j.bytes += size
	j.mu.Unlock()
}

func (j *journal) run() {
	defer close(j.done)
	tick := time.NewTicker(flushEvery)
	defer tick.Stop()
	var soon <-chan time.Time
	for stopping := false; !stopping; {
		select {
		case <-j.own:
			if soon == nil {
				soon = time.After(flushOwn)
			}
			continue
		case <-soon:
			soon = nil
		case <-tick.C:
		case <-j.stop:
			stopping = true
		}
		was := j.failed
		err := j.flush(stopping)
		if err != nil && was.IsZero() {
			j.log.Error("records of the eventual tier are not kept on disk, which is tried again; the "+
				"other members still have them", "file", j.path, "err", err)
		}
	}
}

// flush writes what is queued. What was not written whole does not count: the next frame overwrites
// it.
func (j *journal) flush(stopping bool) (err error) {
	j.measure()
	var known *parcel
	if j.known != nil && (stopping || j.fresh && time.Since(j.noted) > noteEvery) {
		known = j.known()
	}
	j.mu.Lock()
	rs := j.queue
	j.queue = nil
	j.mu.Unlock()
	// What was queued is in the map already, so a rewrite that begins now has it.
	switch due := stopping || time.Since(j.looked) >= retryDisk; {
	case !j.failed.IsZero() && !due:
		return nil
	case !j.failed.IsZero():
		err = j.rewriteIfItFits(true)
	case len(rs) > 0 && !j.space.Now().Fits(sizeOf(rs)):
		err = fmt.Errorf("eventual: write %s: %w: there are %v",
			j.path, tiers.ErrNoSpace, j.space.Now())
	default:
		if err = j.write(rs, known); err == nil && due {
			err = j.rewriteIfItFits(false)
		}
	}
	j.failed = time.Time{}
	if err != nil {
		j.failed, j.looked = time.Now(), time.Now()
	}
	return err
}

func (j *journal) write(rs []*crdt.Record, known *parcel) error {
	fs, err := frames(rs, known)
	if err != nil {
		return err
	}
	j.fresh = j.fresh || len(rs) > 0
	if known != nil {
		j.fresh, j.noted = false, time.Now()
	}
	for _, f := range fs {
		if _, err := j.file.WriteAt(f, j.size); err != nil {
			return errors.Join(err, j.file.Truncate(j.size))
		}
		if err := j.file.Sync(); err != nil {
			return err
		}
		j.size += int64(len(f))
	}
	return nil
}

func (j *journal) close() error {
	if j == nil {
		return nil
	}
	close(j.stop)
	if j.all != nil {
		<-j.done
	}
	if err := j.file.Close(); err != nil {
		return fmt.Errorf("eventual: close %s: %w", j.path, err)
	}
	return nil
}
