package admin

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin/stacks"
)

// monitor reads the member's state with timeouts, so that probes and diagnostics keep working while
// the member is stalled.
type monitor struct {
	cfg   *Config
	begun time.Time

	status    timedCall[Status]
	ready     timedCall[error]
	discovery timedCall[error]
	quorum    timedCall[error]
	reads     timedCall[error]
	hangs     timedCall[[]coord.Hang]
	traffic   timedCall[Traffic]
	disk      timedCall[*Disk]

	lastBackup atomic.Int64 // Unix time of the last POST /v1/backup/stored, or 0

	measuring sync.Mutex // held while a request changes the runtime's profiling rates

	mu       sync.Mutex
	stacks   *stacks.Picture // cached goroutine dump; guarded by mu
	dumpedAt time.Time       // when stacks was captured; guarded by mu
}

func newMonitor(cfg *Config) *monitor {
	d := &monitor{cfg: cfg, begun: time.Now()}
	d.status.callback, d.ready.callback, d.discovery.callback = cfg.Status, cfg.Ready, cfg.Discovery
	d.hangs.callback, d.traffic.callback, d.disk.callback = cfg.Hangs, cfg.Traffic, cfg.Disk
	d.quorum.callback, d.reads.callback = cfg.Quorum, cfg.Reads
	return d
}

// currentStatus returns the member's status. If the member is stalled, it returns the last known
// status with a description of the stall.
func (d *monitor) currentStatus() Status {
	s, missing := d.status.get()
	parts, _ := d.hangs.get()
	if missing > 0 {
		at := d.status.lastResultTime()
		if at.IsZero() {
			s, at = d.cfg.Self, d.begun
		}
		s.AsOf = &at
		s.Ready, s.Reason = false, "this member is stalled"
		s.Hangs = append(s.Hangs, fmt.Sprintf(
			"reading the member's status has been blocked for %v%s",
			rounded(missing), d.describeBlocker()))
	}
	for _, h := range parts {
		text := fmt.Sprintf("%s, for %v", h.What, rounded(h.For))
		if who, found := d.goroutineDump().Inside(h.In); found {
			text += ": see " + who.String()
		}
		s.Hangs = append(s.Hangs, text)
	}
	s.Warnings, s.Notes = s.warnings(time.Now()), s.notes()
	return s
}

// report returns the current status together with the state of the disk.
func (d *monitor) report() Status {
	s := d.currentStatus()
	if disk, _ := d.disk.get(); disk != nil {
		s.Storage = disk
	}
	return s
}

// checkReadiness returns the result of a readiness callback, or an error if the callback is
// blocked.
func (d *monitor) checkReadiness(call *timedCall[error]) error {
	err, missing := call.get()
	if missing > 0 {
		return fmt.Errorf("this member is stalled: readiness check blocked for %v%s",
			rounded(missing), d.describeBlocker())
	}
	return err
}

// describeBlocker describes what a blocked callback is waiting for, or returns "" if that is
// unknown.
func (d *monitor) describeBlocker() string {
	if why := d.goroutineDump().Awaited("admin.(*timedCall["); why != "" {
		return ": " + why
	}
	return ""
}

// goroutineDump returns a dump that is at most one second old. Dumps are cached because taking one
// stops the world.
func (d *monitor) goroutineDump() *stacks.Picture {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stacks == nil || time.Since(d.dumpedAt) > time.Second {
		d.stacks, d.dumpedAt = stacks.Look(), time.Now()
	}
	return d.stacks
}

// rounded rounds a duration for display.
func rounded(d time.Duration) time.Duration {
	if d < 10*time.Second {
		return d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Second)
}
