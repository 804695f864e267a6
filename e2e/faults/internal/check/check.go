// Package check verifies histories of client operations against docs/guarantees.md.
//
// Unlike internal/testkit/history, it needs neither the zxid of each response, which kazoo and
// Curator do not expose, nor clients in the recording process, and it models restores. An operation
// is only assumed to take effect between its Call and Return times. Scheduling delays widen that
// interval, so they can hide a violation but cannot cause one.
package check

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Kind is the type of an operation.
type Kind string

const (
	// Read returned Value and Version from the register at Path.
	Read Kind = "read"
	// Write stored Value, which is unique, and returned Version. If Expect is set, the write was
	// conditional on the version at which the client read that value.
	Write Kind = "write"
	// Add created a sequential child of Path for the unique element Value.
	Add Kind = "add"
	// List returned the Elements below Path.
	List Kind = "list"
	// Hold claims the lock at Path, with the fencing token Version. Unlike other kinds, it covers
	// its whole interval: from after the grant until before the client last confirmed ownership.
	Hold Kind = "hold"
	// Connect attached a session to the server named by Path. It is recorded for diagnosis only.
	Connect Kind = "connect"
	// Arm set a watch on Path by a read that returned Version.
	Arm Kind = "arm"
	// Notify is the arrival of a watch event for Path.
	Notify Kind = "notify"
	// Observe is a response that proves that Path has reached Version.
	Observe Kind = "observe"
	// Backup saved the tree. A history contains at most one that succeeded.
	Backup Kind = "backup"
	// Restore replaced the tree with the backup. A history contains at most one.
	Restore Kind = "restore"
)

// Status is the outcome of an operation as reported to the client.
type Status string

const (
	OK      Status = "ok"      // took effect
	Failed  Status = "failed"  // had no effect and never will
	Unknown Status = "unknown" // may take effect once, at any time after Call
)

// Initial is the value of a register before its first write.
const Initial = "0"

// Op is one operation. All times are measured on one monotonic clock.
type Op struct {
	Client       string
	Kind         Kind
	Path         string
	Value        string
	Expect       string
	Version      int64
	Elements     []string
	Status       Status
	Call, Return time.Duration
}

func (o Op) String() string {
	text := fmt.Sprintf("%.3f..%.3f %s %s %s", o.Call.Seconds(), o.Return.Seconds(),
		o.Client, o.Kind, o.Path)
	if o.Value != "" {
		text += " value=" + o.Value
	}
	if o.Expect != "" {
		text += " expect=" + o.Expect
	}
	return fmt.Sprintf("%s version=%d %s", text, o.Version, o.Status)
}

// latest returns the last time at which the operation can take effect.
func (o Op) latest() time.Duration {
	if o.Status == Unknown {
		return math.MaxInt64
	}
	return o.Return
}

func (o Op) precedes(other Op) bool { return o.latest() < other.Call }

// Violation is a broken guarantee and the operations that demonstrate it.
type Violation struct {
	Check    string
	Evidence []Op
}

func (v Violation) String() string {
	lines := []string{v.Check}
	for _, op := range v.Evidence {
		lines = append(lines, op.String())
	}
	return strings.Join(lines, "\n  ")
}

func violation(check string, evidence ...Op) *Violation { return &Violation{check, evidence} }

// History is a list of operations. The Arm, Notify and Observe operations of one Client belong to
// one session and appear in wire order. Other operations may appear in any order.
type History []Op

// Check returns the first violation that each checker finds for each path.
func (h History) Check() []Violation {
	var violations []Violation
	var paths []string
	byPath := make(map[string]History)
	for _, op := range h {
		if byPath[op.Path] == nil {
			paths = append(paths, op.Path)
		}
		byPath[op.Path] = append(byPath[op.Path], op)
	}
	restore := h.findRollback()
	for _, path := range paths {
		ops := byPath[path]
		for _, v := range []*Violation{
			checkRegister(ops.ofKind(Read, Write), restore),
			checkSet(ops.ofKind(Add), ops.ofKind(List), restore),
			checkLock(ops.ofKind(Hold)),
			checkWatch(ops),
		} {
			if v != nil {
				violations = append(violations, *v)
			}
		}
	}
	return violations
}

// CheckProgress returns an error unless every workload succeeded at least once. Without successful
// operations, Check would pass vacuously.
func (h History) CheckProgress() error {
	for _, kind := range []Kind{Read, Write, Add, List, Hold, Notify} {
		if !slices.ContainsFunc(h, func(o Op) bool { return o.Kind == kind && o.Status == OK }) {
			return fmt.Errorf("no %s operation succeeded", kind)
		}
	}
	return nil
}

func (h History) ofKind(kinds ...Kind) History {
	var ops History
	for _, op := range h {
		if slices.Contains(kinds, op.Kind) {
			ops = append(ops, op)
		}
	}
	return ops
}

// rollback is a backup and a restore of it that may have taken effect.
type rollback struct{ backup, restore Op }

// findRollback returns nil if the tree was not restored.
func (h History) findRollback() *rollback {
	backup := slices.IndexFunc(h, func(o Op) bool { return o.Kind == Backup && o.Status == OK })
	restore := slices.IndexFunc(h, func(o Op) bool {
		return o.Kind == Restore && o.Status != Failed
	})
	if backup < 0 || restore < 0 {
		return nil
	}
	return &rollback{h[backup], h[restore]}
}
