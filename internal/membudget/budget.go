// Package membudget keeps a member's data within its memory limit.
//
// Admission uses the accounted size of the data, not samples of the heap. That size is about the
// same on all members, does not depend on garbage collection, and shrinks with every delete.
package membudget

import (
	"fmt"
	"math"
	"sync/atomic"

	"github.com/strata-coord/strata/tiers"
)

const (
	// MinLimit is the lowest memory limit that can be configured.
	MinLimit = 64 << 20
	// MaxHistoryBytes limits the memory for previous versions of znodes. ADR 30 describes the
	// eviction order.
	MaxHistoryBytes = 128 << 20
	// baseBytes is the memory that a member needs without any data.
	baseBytes = 32 << 20
)

// capacityOf returns how much data fits in a memory limit. A member holds up to two copies of its
// data while it installs a snapshot, restores a backup, or is overwritten during a snapshot. The
// remaining fifth is for requests, caches and garbage.
func capacityOf(limit int64) int64 { return max(limit/8, (limit-baseBytes)/5*2) }

// Part identifies a tier whose data counts toward a Budget.
type Part int

const (
	Replicated Part = iota // the strong and readonly tiers, including version history
	Eventual
	parts
)

// Cap is a limit on the size of the data, and the member whose memory imposes it. The zero value
// means no limit.
type Cap struct {
	Member string
	Bytes  int64
}

// Min returns the lower of two caps.
func (c Cap) Min(d Cap) Cap {
	if c.Bytes == 0 || d.Bytes != 0 && d.Bytes < c.Bytes {
		return d
	}
	return c
}

// Budget decides whether a member may accept more data. It is safe for concurrent use, and takes no
// locks.
//
// A configured limit is always enforced. A derived limit is enforced only from when the member has
// loaded its data and found that it fits, so that an upgrade does not make a cluster read-only.
type Budget struct {
	limit    int64
	own      Cap
	enforced atomic.Bool
	cluster  atomic.Pointer[Cap] // the lowest cap that a voter enforces
	sizes    [parts]atomic.Pointer[func() int64]
	loaded   [parts]atomic.Bool

	reclaimer atomic.Pointer[Reclaimer]
}

// New returns the budget of a member with a configured memory limit in bytes. A limit of 0 means
// that the member has none, but still respects the limits of the voters.
func New(member string, limit int64) *Budget {
	b := NewDerived(member, limit)
	b.enforced.Store(limit > 0)
	return b
}

// NewDerived is like New for a limit that was derived from the environment.
func NewDerived(member string, limit int64) *Budget {
	b := &Budget{limit: limit, own: Cap{member, capacityOf(limit)}}
	b.cluster.Store(new(Cap))
	return b
}

// Limit returns the member's memory limit in bytes, or 0 if it has none.
func (b *Budget) Limit() int64 { return b.limit }

// Track counts a tier's data toward the budget. size must not block.
func (b *Budget) Track(p Part, size func() int64) { b.sizes[p].Store(&size) }

// Loaded records that a tier holds all of its existing data.
func (b *Budget) Loaded(p Part) {
	b.loaded[p].Store(true)
	b.Review()
}

func (b *Budget) allLoaded() bool {
	return b.loaded[Replicated].Load() && b.loaded[Eventual].Load()
}

// Review starts to enforce a derived limit if the data leaves an eighth of the budget free, or if a
// voter already enforces a limit that is no higher, and the data is within an eighth of it.
func (b *Budget) Review() {
	if b.limit == 0 || b.enforced.Load() || !b.allLoaded() {
		return
	}
	maxUsed := b.own.Bytes / 8 * 7
	if cluster := b.Cluster().Bytes; cluster != 0 && cluster <= b.own.Bytes {
		maxUsed = b.own.Bytes / 8 * 9
	}
	if b.Used() <= maxUsed {
		b.enforced.Store(true)
	}
}

// Resume enforces a derived limit if the member enforced the same or a lower one before it
// restarted. Otherwise, a restart would exempt a member that has filled its budget.
func (b *Budget) Resume(previousLimit int64) {
	if previousLimit > 0 && previousLimit <= b.limit {
		b.enforced.Store(true)
	}
}

// Own returns the cap that this member enforces because of its own limit.
func (b *Budget) Own() Cap {
	if b.enforced.Load() {
		return b.own
	}
	return Cap{}
}

// Cluster returns the lowest cap that a voter is known to enforce.
func (b *Budget) Cluster() Cap { return *b.cluster.Load() }

// SetCluster sets the result of Cluster.
func (b *Budget) SetCluster(c Cap) { b.cluster.Store(&c) }

// Cap returns the cap that applies to the writes that this member receives.
func (b *Budget) Cap() Cap { return b.Own().Min(b.Cluster()) }

// Used returns the accounted size of the member's data in bytes.
func (b *Budget) Used() (n int64) {
	for i := range b.sizes {
		if size := b.sizes[i].Load(); size != nil {
			n += (*size)()
		}
	}
	return n
}

// Class determines how much of the budget a write may use.
type Class uint8

const (
	// Ordinary writes may use the whole budget.
	Ordinary Class = iota
	// Urgent writes may exceed the budget by a sixteenth.
	Urgent
	// Bulk writes, which upload large values, must leave a thirty-second free. An upload that is
	// refused halfway cannot be deleted for ten minutes, and would block all other writes meanwhile.
	Bulk
)

// limit returns the size that the data may reach with a write of class c.
func (c Class) limit(budget int64) int64 {
	switch c {
	case Urgent:
		return budget + budget/16
	case Bulk:
		return budget - budget/32
	default:
		return budget
	}
}

// Fits reports whether growth more bytes of data fit in the budget, whatever their class.
func (b *Budget) Fits(growth int64) bool {
	c := b.Cap().Bytes
	return c == 0 || b.Used()+growth <= Bulk.limit(c)
}

// Admit returns an error that matches tiers.ErrNoSpace and tiers.ErrUnavailable if growth more
// bytes of data would exceed the budget. Urgent writes, such as those of locks, may exceed it by a
// sixteenth.
func (b *Budget) Admit(growth int64, urgent bool) error {
	if urgent {
		return b.AdmitClass(growth, Urgent, nil)
	}
	return b.AdmitClass(growth, Ordinary, nil)
}

// AdmitClass is like Admit for a write of any class. If it refuses the write, it calls identify,
// which returns nil unless the write is a step in writing a large value. identify may be nil.
func (b *Budget) AdmitClass(growth int64, class Class, identify func() *LargeWrite) error {
	c := b.Cap()
	if c.Bytes == 0 || growth <= 0 {
		return nil
	}
	allowed := class.limit(c.Bytes)
	used := b.Used()
	if used+growth <= allowed {
		return nil
	}
	c.Bytes = min(c.Bytes, allowed)
	err := &fullError{Cap: c, Size: used + growth}
	if r := b.reclaimer.Load(); r != nil {
		refusal := Refusal{Growth: growth, Free: allowed - used}
		if identify != nil {
			refusal.Large = identify()
		}
		err.Outlook = (*r).Refused(refusal)
	}
	return err
}

// fullError reports that data does not fit in the budget.
type fullError struct {
	Cap     Cap
	Size    int64  // the size that the data would have
	Outlook string // the result of Reclaimer.Refused
}

func (e *fullError) Error() string {
	remedy := ": delete znodes or raise that limit"
	if e.Outlook != "" {
		remedy = "; " + e.Outlook + "; for more room, delete znodes or raise that limit"
	}
	// Round the sizes apart, so that they never look equal.
	const tenthMiB = (1 << 20) / 10.0
	return fmt.Sprintf("memory budget exhausted: the data would need %.1f MiB, but the memory limit of member %s allows %.1f MiB%s",
		math.Ceil(float64(e.Size)/tenthMiB)/10, e.Cap.Member,
		math.Floor(float64(e.Cap.Bytes)/tenthMiB)/10, remedy)
}

// Unwrap makes callers treat a full budget like a full disk.
func (e *fullError) Unwrap() []error { return []error{tiers.ErrUnavailable, tiers.ErrNoSpace} }

// Status describes a Budget. Sizes are in bytes.
type Status struct {
	Limit int64 // this member's memory limit, or 0
	Used  int64
	// Cap is the lowest cap of this member and the voters, even if it is not enforced.
	Cap Cap
	// Exempt reports that this member's limit is not enforced, because its existing data is too
	// large.
	Exempt bool
}

// Status returns the current state of the budget.
func (b *Budget) Status() Status {
	return Status{
		Limit: b.limit, Used: b.Used(), Cap: b.own.Min(b.Cluster()),
		Exempt: b.limit > 0 && b.allLoaded() && !b.enforced.Load(),
	}
}
