package disk

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// Disk tracks the writes of one member: all of raft's log, of its stable store and of snapshots
// pass here. Its methods may be called concurrently.
//
// Raft writes from its main loop, and has no bound on it. A leader whose disk hangs would stay
// leader for ever: its heartbeats come from other goroutines. So a leader's write to the log that
// takes longer than the deadline fails for raft, which then steps down; the others elect another
// one at once, as they ask the leader four times per Heartbeat. What became of that write is seen
// to before the next one (see Log). All other writes are waited for until Close: a follower's main
// loop may hang, it holds up nobody; and nobody could lead in the place of the only voter.
type Disk struct {
	deadline            time.Duration
	log                 *slog.Logger
	isReplaceableLeader func() bool // raft is the leader here, and another member could be; must not block
	// Closed by Close: from now on nothing waits for longer than the deadline.
	closing chan struct{}
	once    sync.Once

	mu sync.Mutex
	// Guarded by mu; the writes under way, those that nobody waits for any more too.
	flights map[*Flight]struct{}
	begun   int64 // guarded by mu; bytes of all writes that have begun
	done    int64 // guarded by mu; and of those that have ended
	// Guarded by mu; what makes this member stand still for good: see Spoil.
	damage  error
	spoiled chan struct{} // closed when damage is set
	// Guarded by mu; what the last write that ended failed with, nil if it did not.
	failed *Error
	at     time.Time // guarded by mu; when it did
}

// flight is one write under way.
type Flight struct {
	what  string
	size  int64 // bytes
	begun time.Time
	after int64       // Disk.done when it began
	state flightState // guarded by Disk.mu
}

type flightState uint8

const (
	inFlight flightState = iota
	completed
	abandoned // its caller was told that it failed
)

// Error describes trouble with a disk.
type Error struct {
	What  string        // what was written: "the log", ...
	Hangs time.Duration // for how long a write has been hanging; 0: it failed
	Err   error         // what it failed with; nil while it hangs
}

func (e *Error) Error() string {
	if e.Err != nil {
		return fmt.Sprintf("the last write to %s failed: %v", e.What, e.Err)
	}
	return fmt.Sprintf(
		"a write to %s has been hanging for %v", e.What, e.Hangs.Round(time.Millisecond),
	)
}

func (e *Error) Unwrap() error { return e.Err }

// New returns a Disk. leads tells that this member leads raft and another one could; it must not
// block.
func New(deadline time.Duration, log *slog.Logger, leads func() bool) *Disk {
	return &Disk{
		deadline: deadline, log: log, isReplaceableLeader: leads, closing: make(chan struct{}),
		spoiled: make(chan struct{}), flights: make(map[*Flight]struct{}),
	}
}

// Do runs write and waits for it. A bounded write is given up after the deadline while this member
// leads, and every one once the disk is closing: then it returns an Error with Hangs, and write
// goes on by itself. write calls Given before it begins, to see whether that has happened, and Land
// when it is done: false says that its result is not used.
func (d *Disk) Do(what string, bounded bool, write func(f *Flight) error) error {
	return d.DoSized(what, 0, bounded, write)
}

// DoSized is Do for a write of so many bytes. The more are written, the later is the deadline of
// this and of each other write: the system flushes one behind the other.
func (d *Disk) DoSized(what string, size int, bounded bool, write func(f *Flight) error) error {
	f := &Flight{what: what, size: int64(size), begun: time.Now()}
	d.mu.Lock()
	f.after = d.done
	d.begun += f.size
	d.flights[f] = struct{}{}
	limit := d.limit(f)
	d.mu.Unlock()
	done := make(chan error, 1)
	// It can't be waited for by anybody: the system does not let go of a write that hangs.
	go func() {
		err := write(f)
		d.Land(f)
		d.finish(f, err)
		done <- err
	}()
	timer := time.NewTimer(limit)
	defer timer.Stop()
	closing := d.closing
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
		default:
			if !bounded || !d.hangs(f) || !d.isReplaceableLeader() {
				timer.Reset(d.deadline / 4)
				continue
			}
		}
		if !d.abandon(f) {
			return <-done
		}
		return &Error{What: what, Hangs: time.Since(f.begun)}
	}
}

// limit returns how long f may take by now. Callers hold mu.
func (d *Disk) limit(f *Flight) time.Duration {
	return d.deadline + extraTime(int(d.begun-f.after))
}

// hangs reports whether f takes longer than its size, and that of the writes beside it, explains.
func (d *Disk) hangs(f *Flight) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(f.begun) >= d.limit(f)
}

// Given reports whether f was given up.
func (d *Disk) Given(f *Flight) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return f.state == abandoned
}

// Land reports whether the result is used.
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
	if !f.affectsHealth() {
		return
	}
	d.failed = nil
	if err != nil && !errors.Is(err, errSkipped) {
		d.failed, d.at = &Error{What: f.what, Err: err}, time.Now()
	}
}

// What is written, for Do.
const (
	OfLog      = "the log"
	OfStable   = "the stable store"
	OfSnapshot = "a snapshot"
	OfRoom     = "nothing" // it is asked for its room
	OfAll      = "the stores, to close them,"
)

// counts reports whether it matters when it hangs or fails: no acknowledgement rests on a snapshot,
// and raft tries again.
func (f *Flight) affectsHealth() bool { return f.what != OfSnapshot && f.what != OfRoom }

// errSkipped is the end of a write that was given up before it began.
var errSkipped = errors.New("given up before it began")

// StartEmpty is the remedy for data that the other members have.
const StartEmpty = "stop it and start it with an empty directory, the cluster will fill it"

// Spoil notes that this member can't have what was committed. It neither applies nor stores
// anything from then on, so that it never differs from the others.
func (d *Disk) Spoil(why error, remedy string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.damage == nil {
		d.damage = fmt.Errorf("%w: this member stands still: %s", why, remedy)
		close(d.spoiled)
	}
}

// Damage returns the error of Spoil; nil: there is no damage.
func (d *Disk) Damage() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.damage
}

// Trouble returns what is wrong with the disk now: nil, the damage, or an *Error.
func (d *Disk) Trouble() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.damage != nil {
		return d.damage
	}
	now := time.Now()
	var oldest *Flight
	for f := range d.flights {
		if f.affectsHealth() && now.Sub(f.begun) > d.limit(f) &&
			(oldest == nil || f.begun.Before(oldest.begun)) {
			oldest = f
		}
	}
	switch {
	case oldest != nil:
		return &Error{What: oldest.what, Hangs: now.Sub(oldest.begun)}
	case d.failed != nil:
		return d.failed
	}
	return nil
}

// Unfit returns why this member should not lead: trouble, but not for long after the last write
// that failed, as a member that does not lead may have nothing to write.
func (d *Disk) Unfit() error {
	err := d.Trouble()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil && errors.Is(err, d.failed) && time.Since(d.at) > 4*d.deadline {
		return nil
	}
	return err
}

// Close lets go of what waits, after the deadline.
func (d *Disk) Close() { d.once.Do(func() { close(d.closing) }) }

// Closing returns a channel that is closed by Close.
func (d *Disk) Closing() <-chan struct{} { return d.closing }

// Spoiled returns a channel that is closed by the first Spoil.
func (d *Disk) Spoiled() <-chan struct{} { return d.spoiled }

// Deadline returns how long a small write may take.
func (d *Disk) Deadline() time.Duration { return d.deadline }

const (
	// smallBytes are written in no time.
	smallBytes = 1 << 20
	// slowDisk is how many bytes a second the slowest disk writes with which a cluster shall still
	// work.
	minDiskRate = 8 << 20
)

// extra returns how much longer a write of that size may take than a small one.
func extraTime(size int) time.Duration {
	return time.Duration(max(0, size-smallBytes)) * time.Second / minDiskRate
}
