package disk

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/sys/deletion"
	"github.com/strata-coord/strata/tiers/strong/internal/window"
)

// Disk monitors all writes to a member's Raft log, stable store and snapshots. It is safe for
// concurrent use.
//
// hashicorp/raft writes from its main loop without a timeout, but sends heartbeats from other
// goroutines. A leader with a stalled disk would therefore stay leader indefinitely. Disk fails a
// leader's log write that exceeds the deadline while the other voters are much faster. Raft then
// steps down, and they elect a new leader. Log cleans up after the abandoned write before the next
// one starts.
//
// All other writes may block until Close. A stalled follower does not delay the cluster, and no
// member could replace a sole voter. A write that is merely slow does not make the disk unhealthy:
// it must have been abandoned, or have taken stallFactor deadlines.
type Disk struct {
	// Probe, if not nil, syncs a small file on the same disk as the log; see hangs. It must be set
	// before the first write to the log.
	Probe func() error
	// Files, if not nil, watches the member's files; see Missing. It must be set before any write.
	Files *deletion.Watch

	deadline            time.Duration
	log                 *slog.Logger
	isReplaceableLeader func(stalled time.Duration) bool // see New
	// closing is closed by Close. From then on, no write is awaited for longer than the deadline.
	closing chan struct{}
	once    sync.Once

	mu sync.Mutex
	// flights holds the writes in progress, including abandoned ones. mu guards this and all
	// following fields.
	flights map[*Flight]struct{}
	begun   int64 // total bytes of all started writes
	done    int64 // total bytes of all finished writes
	// damage is the error that has permanently halted this member; see Spoil.
	damage  error
	spoiled chan struct{} // closed when damage is set
	// failed is the error of the most recently finished write that affects the disk's health (see
	// affectsHealth), or nil if it succeeded.
	failed  *Error
	at      time.Time  // when failed was set
	slowest window.Max // of the finished writes that affect the disk's health
	voted   time.Time  // when the last write of the term or the vote finished
}

// Flight is a disk write in progress.
type Flight struct {
	operation string
	size      int64 // in bytes
	begun     time.Time
	after     int64       // value of Disk.done when the write started
	overtaken bool        // a write that started later has succeeded; guarded by Disk.mu
	state     flightState // guarded by Disk.mu
}

type flightState uint8

const (
	inFlight flightState = iota
	completed
	abandoned // the write timed out, and its caller has received an error
)

// Error reports a failed or stalled disk write.
type Error struct {
	What  string        // the store that was written, such as "the log"
	Hangs time.Duration // how long the write has been stalled; 0 if it failed
	Err   error         // cause of the failure; nil if the write is stalled
}

func (e *Error) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("the last write to %s failed: %v", e.What, e.Err)
	}
	return fmt.Sprintf(
		"a write to %s has been stalled for %v", e.What, e.Hangs.Round(time.Millisecond),
	)
}

func (e *Error) Unwrap() error { return e.Err }

// New returns a Disk with the given write deadline. leads reports whether this member is the Raft
// leader and the other voters would do better than a write that has taken so long. It must not
// block.
func New(deadline time.Duration, log *slog.Logger, leads func(stalled time.Duration) bool) *Disk {
	return &Disk{
		deadline: deadline, log: log, isReplaceableLeader: leads, closing: make(chan struct{}),
		spoiled: make(chan struct{}), flights: make(map[*Flight]struct{}),
	}
}

// Do runs a disk write on a separate goroutine and waits for it. If the write exceeds the deadline,
// Do may abandon it: it returns an *Error with Hangs set, while the write continues in the
// background. This happens after Close, and before that only if bounded is true and this member is
// a leader that another voter could replace.
//
// The write function can call Given before it starts, to skip work that was already abandoned, and
// Land when it finishes, to learn whether its result will be used.
func (d *Disk) Do(operation string, bounded bool, write func(f *Flight) error) error {
	return d.DoSized(operation, 0, bounded, write)
}

// DoSized is like Do for a write of size bytes. A large write extends its own deadline and those of
// concurrent writes, because the operating system flushes them one after another.
func (d *Disk) DoSized(operation string, size int, bounded bool, write func(f *Flight) error) error {
	f := &Flight{operation: operation, size: int64(size), begun: time.Now()}
	d.mu.Lock()
	f.after = d.done
	d.begun += f.size
	d.flights[f] = struct{}{}
	limit := d.limit(f)
	d.mu.Unlock()
	done := make(chan error, 1)
	// This goroutine cannot be joined, because a stalled system call cannot be interrupted.
	go func() {
		err := write(f)
		d.Land(f)
		d.finish(f, err)
		done <- err
	}()
	timer := time.NewTimer(limit - d.deadline/2)
	defer timer.Stop()
	closing, probes := d.closing, 0
	for {
		select {
		case err := <-done:
			return err
		case <-closing:
			closing, bounded = nil, true
			timer.Reset(d.deadline)
			continue
		case <-timer.C:
		}
		select {
		case <-d.closing:
			if closing != nil {
				continue // start the deadline that applies after Close
			}
		default:
			if bounded && d.Probe != nil && probes < maxProbes && d.isReplaceableLeader(limit) {
				probes++
				go d.probe(f) // cannot be joined either
			}
			if !bounded || !d.hangs(f) || !d.isReplaceableLeader(time.Since(f.begun)) {
				timer.Reset(d.deadline / 4)
				continue
			}
		}
		if !d.abandon(f) {
			return <-done
		}
		return &Error{What: operation, Hangs: time.Since(f.begun)}
	}
}

// probe tests whether the disk completes another write while f is late.
func (d *Disk) probe(f *Flight) {
	err := d.Probe()
	d.mu.Lock()
	defer d.mu.Unlock()
	f.overtaken = f.overtaken || err == nil
}

// limit returns how long the write f may take before it counts as stalled. The limit grows with the
// bytes written concurrently. The caller must hold d.mu.
func (d *Disk) limit(f *Flight) time.Duration {
	return d.deadline + extraTime(int(d.begun-f.after))
}

// hangs reports whether the write f has exceeded its time limit, which grows with its size and with
// the size of concurrent writes. If a later write has succeeded, f is more likely a latency spike
// than a hung disk, and gets a second deadline.
func (d *Disk) hangs(f *Flight) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	limit := d.limit(f)
	if f.overtaken {
		limit += d.deadline
	}
	return time.Since(f.begun) >= limit
}

// Given reports whether the write f has been abandoned after a timeout.
func (d *Disk) Given(f *Flight) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return f.state == abandoned
}

// Land marks the write f as completed and reports whether its result will be used. It returns false
// if f was already abandoned.
func (d *Disk) Land(f *Flight) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.state == inFlight {
		f.state = completed
	}
	return f.state == completed
}

func (d *Disk) abandon(f *Flight) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if f.state == inFlight {
		f.state = abandoned
	}
	return f.state == abandoned
}

func (d *Disk) finish(f *Flight, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.flights, f)
	d.done += f.size
	// Missing reports a missing file, and needs no further write to notice that it is back.
	if !f.affectsHealth() || errors.Is(err, deletion.ErrDeleted) {
		return
	}
	for other := range d.flights {
		if err == nil && other.begun.Before(f.begun) {
			other.overtaken = true
		}
	}
	now := time.Now()
	d.slowest.Observe(now.Sub(f.begun)-extraTime(int(f.size)), now)
	if f.operation == OfVote {
		d.voted = now
	}
	d.failed = nil
	if err != nil && !errors.Is(err, errSkipped) {
		d.failed, d.at = &Error{What: f.operation, Err: err}, time.Now()
	}
}

// These are the write targets for Do. They appear in error messages.
const (
	OfLog      = "the log"
	OfStable   = "the stable store"
	OfVote     = "the term or vote in the stable store"
	OfSnapshot = "a snapshot"
	OfRoom     = "nothing" // a query of free space rather than a write
	OfAll      = "the stores during shutdown"
)

// affectsHealth reports whether a failure or stall of f makes the disk unhealthy. Snapshot writes
// do not, because no acknowledgement depends on them and Raft retries them. Free space queries do
// not either.
func (f *Flight) affectsHealth() bool { return f.operation != OfSnapshot && f.operation != OfRoom }

// errSkipped is the result of a write that was abandoned before it started.
var errSkipped = errors.New("the disk write timed out while waiting for earlier writes")

// StartEmpty is the advice for a member whose data is corrupt but can be replicated from the other
// members.
const StartEmpty = "if the other members have a quorum, move its data directory aside and start it with an empty directory to replicate from them; otherwise keep the directory, and see docs/backup.md"

// missingRemedy is the advice for a running member whose files are missing. All members may be
// affected at once, so it must not suggest an empty directory.
const missingRemedy = `put the original files back, and this member resumes by itself; restart it only once they are there, and never from a copy that is older than its last write; if they are gone and the other members have no quorum, this member may hold the last copy of recent writes: save it with "strata backup --stale" before you stop this member`

// ErrInvariant indicates that Raft attempted a write that its safety rules forbid.
var ErrInvariant = errors.New("a Raft safety invariant was violated")

// violated halts this member instead of performing a forbidden write, and returns the cause.
func (d *Disk) violated(format string, args ...any) error {
	d.Spoil(fmt.Errorf("%w: %s", ErrInvariant, fmt.Sprintf(format, args...)),
		"report this bug; "+StartEmpty)
	return d.Damage()
}

// Spoil permanently halts this member because it cannot continue safely. The member applies no
// entry and stores no entry, term or vote afterwards. The remedy text is appended to the error as
// advice for the operator.
func (d *Disk) Spoil(cause error, remedy string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.damage == nil {
		d.damage = fmt.Errorf("%w: this member has halted: %s", cause, remedy)
		close(d.spoiled)
	}
}

// Damage returns the error that halted this member (see Spoil), or nil.
func (d *Disk) Damage() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.damage
}

// Missing returns an error that wraps deletion.ErrDeleted while one of the member's files is
// missing, and otherwise nil. The member stores no entry, term or vote meanwhile. Unlike a halt,
// that ends when the files are back. Missing does no I/O.
func (d *Disk) Missing() error {
	if err := d.Files.Err(); err != nil {
		return fmt.Errorf("%w: %s", err, missingRemedy)
	}
	return nil
}

// Trouble returns the disk's current problem: the result of Damage or Missing, an *Error for a
// stalled or failed write, or nil.
func (d *Disk) Trouble() error {
	if err := cmp.Or(d.Damage(), d.Missing()); err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	var oldest *Flight
	for f := range d.flights {
		stalled := f.state == abandoned || now.Sub(f.begun) > d.limit(f)+(stallFactor-1)*d.deadline
		if f.affectsHealth() && stalled && (oldest == nil || f.begun.Before(oldest.begun)) {
			oldest = f
		}
	}
	switch {
	case oldest != nil:
		return &Error{What: oldest.operation, Hangs: now.Sub(oldest.begun)}
	case d.failed != nil:
		return d.failed
	}
	return nil
}

// Activity describes the recent writes to the log and the stable store.
type Activity struct {
	Slowest time.Duration // the longest recent write, including those in progress
	Writing bool          // a write to the log is in progress
	Voted   time.Time     // when the term or the vote was last being written
}

// Activity returns the disk's current activity.
func (d *Disk) Activity() Activity {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	a := Activity{Slowest: d.slowest.Get(now), Voted: d.voted}
	for f := range d.flights {
		if f.affectsHealth() {
			a.Slowest = max(a.Slowest, now.Sub(f.begun))
		}
		a.Writing = a.Writing || f.operation == OfLog
		if f.operation == OfVote {
			a.Voted = now
		}
	}
	return a
}

// Unfit returns an error if this member's disk is too unhealthy for it to become the leader. Unlike
// Trouble, it disregards a failed write after twice the write deadline, because a follower may
// have no further write with which to clear the error.
func (d *Disk) Unfit() error {
	err := d.Trouble()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil && errors.Is(err, d.failed) && time.Since(d.at) > 2*d.deadline {
		return nil
	}
	return err
}

// Close limits the wait for all current and future writes to the deadline, so that a stalled disk
// cannot block shutdown.
func (d *Disk) Close() { d.once.Do(func() { close(d.closing) }) }

// Closing returns a channel that is closed by Close.
func (d *Disk) Closing() <-chan struct{} { return d.closing }

// Spoiled returns a channel that is closed when the member halts permanently.
func (d *Disk) Spoiled() <-chan struct{} { return d.spoiled }

// Deadline returns how long a small disk write may take before it counts as stalled.
func (d *Disk) Deadline() time.Duration { return d.deadline }

const (
	// stallFactor is the number of deadlines after which any write counts as stalled.
	stallFactor = 10
	// maxProbes is the number of probes per late write. They start at half of its deadline.
	maxProbes = 2
	// smallBytes is the write size up to which the deadline is not extended.
	smallBytes = 1 << 20
	// minDiskRate is the lowest supported disk throughput in bytes per second.
	minDiskRate = 8 << 20
)

// extraTime returns the additional time allowed for a write of size bytes.
func extraTime(size int) time.Duration {
	return time.Duration(max(0, size-smallBytes)) * time.Second / minDiskRate
}
