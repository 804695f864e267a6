package admin

import (
	"fmt"
	"sync"
	"time"

	"github.com/strata-coord/strata/admin/stacks"
)

// Hang is a part of a member that does not get on.
type Hang struct {
	What string        // a sentence: "a write to the log hangs"
	For  time.Duration // since it did
	// In is the function that does not return, as in stacks: strong.(*fsm).ApplyBatch. Empty: it
	// waits for the system.
	In string
}

// door is the part of the handler that works while the member hangs: it waits for none of its
// locks.
type door struct {
	cfg   *Config
	begun time.Time

	status    timely[Status]
	ready     timely[error]
	discovery timely[error]
	quorum    timely[error]
	reads     timely[error]
	hangs     timely[[]Hang]
	traffic   timely[Traffic]
	disk      timely[*Disk]

	measuring sync.Mutex // held while a profile changes what Go measures

	mu     sync.Mutex
	stacks *stacks.Picture // guarded by mu
	looked time.Time       // guarded by mu; when stacks was taken
}

func newDoor(cfg *Config) *door {
	d := &door{cfg: cfg, begun: time.Now()}
	d.status.ask, d.ready.ask, d.discovery.ask = cfg.Status, cfg.Ready, cfg.Discovery
	d.hangs.ask, d.traffic.ask, d.disk.ask = cfg.Hangs, cfg.Traffic, cfg.Disk
	d.quorum.ask, d.reads.ask = cfg.Quorum, cfg.Reads
	return d
}

// look is the member's status. If it hangs, that says why, and the rest is what was known last.
func (d *door) look() Status {
	s, missing := d.status.get()
	parts, _ := d.hangs.get()
	if missing > 0 {
		at := d.status.when()
		if at.IsZero() {
			s, at = d.cfg.Self, d.begun
		}
		s.AsOf = &at
		s.Ready, s.Reason = false, "this member is stalled"
		s.Hangs = append(s.Hangs, fmt.Sprintf(
			"reading the member's status has been blocked for %v%s",
			rounded(missing), d.wanted()))
	}
	for _, h := range parts {
		text := fmt.Sprintf("%s, for %v", h.What, rounded(h.For))
		if who, found := d.picture().Inside(h.In); found {
			text += ": see " + who.String()
		}
		s.Hangs = append(s.Hangs, text)
	}
	s.Warnings = s.warnings(time.Now())
	return s
}

// report is look with the state of the disk.
func (d *door) report() Status {
	s := d.look()
	if disk, _ := d.disk.get(); disk != nil {
		s.Storage = disk
	}
	return s
}

// why is nil when clients are served, else the reason why not.
func (d *door) why(ask *timely[error]) error {
	err, missing := ask.get()
	if missing > 0 {
		return fmt.Errorf("this member is stalled: readiness check blocked for %v%s",
			rounded(missing), d.wanted())
	}
	return err
}

// wanted tells what keeps a question that has no answer.
func (d *door) wanted() string {
	if why := d.picture().Awaited("admin.(*timely["); why != "" {
		return ": " + why
	}
	return ""
}

// picture is not older than a second: all goroutines stand still while it is taken.
func (d *door) picture() *stacks.Picture {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.stacks == nil || time.Since(d.looked) > time.Second {
		d.stacks, d.looked = stacks.Look(), time.Now()
	}
	return d.stacks
}

// rounded is as exact as people want it.
func rounded(d time.Duration) time.Duration {
	if d < 10*time.Second {
		return d.Round(100 * time.Millisecond)
	}
	return d.Round(time.Second)
}
