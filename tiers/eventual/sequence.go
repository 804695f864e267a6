package eventual

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/strata-coord/strata/internal/format/membernum"
	"github.com/strata-coord/strata/internal/sys/atomicfile"
	"github.com/strata-coord/strata/tiers"
)

const (
	sequencesFile = "sequences.json"
	// A sequence number is this member's counter times numberSpan, plus the member's slot (see
	// package membernum). It must fit in 31 bits, because ZooKeeper clients parse the ten-digit
	// suffix as a signed integer.
	numberSpan = membernum.Slots
	maxCount   = (1<<31-1)/numberSpan - 1
	// halfCount separates the values that were issued shortly before a wrap from those after it.
	halfCount = maxCount / 2
	// slotStride is how much later than its previous owner a member starts to count in a slot. It
	// thus avoids the first names that this owner issued, even if their znodes were deleted. The
	// starting points repeat after slotGenerations owners, so that all are below halfCount.
	slotStride      = 20_000
	slotGenerations = 50
	// countBlock is the number of counter values reserved by one disk write.
	countBlock = 1000
	// suffixDigits is the length of a sequence number.
	suffixDigits = 10
	// maxDeletedParents is the number of deleted parents whose counters survive pruning.
	maxDeletedParents = 1000
	// allParents is the key of the reservation that applies to every parent.
	allParents = ""
)

// sequences holds this member's counters for sequential creates, one per parent.
//
// The slot makes a number unique across members, and the counter orders it. A counter is a Lamport
// clock: it moves past the number of every child that becomes visible, so a new znode sorts after
// its visible siblings. Records do not say whether a create was sequential, so any name that ends
// in ten digits counts, unless they exceed the numbers that a member can issue. Deleting a child
// does not move the counter back. The children are scanned only when the counter is first used and
// when it wraps, so the cost of other creates does not depend on their number.
//
// A value is not issued twice, even after a crash: values are reserved on disk in blocks before
// they are used, and a restart skips the rest of the reserved block. A counter moves back only when
// it wraps. It belongs to a path and outlives its znode, because a backup has no counters, and a
// restored parent must not repeat a number.
//
// No value follows maxCount, so every member wraps when it sees a child with that value. It then
// continues after the children up to halfCount. The others are from before the wrap, and following
// them would wrap the counter again after a few creates. For example, the counter continues at 8
// if the children have the values 7, maxCount-1 and maxCount. A member that did not see the wrap
// can still issue a high value. The others then follow it and wrap once more, so all agree again.
//
// The counters of deleted parents are pruned at startup, and whenever the number of reservations
// has doubled. Only the maxDeletedParents highest are kept. The others are merged into one
// reservation for all parents, from which each counter starts, so a recreated parent still repeats
// no value. That reservation is at most halfCount, so that no new parent wraps early. A parent
// whose pruned counter was higher can therefore repeat values, as it would after a wrap.
//
// All fields are guarded by view.mu.
type sequences struct {
	disk atomicfile.FS
	// path is the file that stores the reservations. If it is empty, nothing is persisted, because
	// a member without a directory is a new member after each restart.
	path     string
	reserved map[string]uint32 // the end of the block reserved on disk, by parent
	next     map[string]uint32 // the lowest value that may be issued, by parent used since startup
	live     func(parent string) bool
	pruneAt  int // the size of reserved at which it is next pruned
}

// openSequences loads the reserved counter values from dir. The function live reports whether a
// parent still exists.
func openSequences(
	disk atomicfile.FS, dir string, live func(parent string) bool,
) (*sequences, error) {
	s := &sequences{
		disk: disk, reserved: make(map[string]uint32), next: make(map[string]uint32), live: live,
	}
	if dir != "" {
		s.path = filepath.Join(dir, sequencesFile)
		marks, err := readSequences(s.path)
		if err != nil {
			return nil, err
		}
		maps.Copy(s.reserved, marks)
	}
	s.prune()
	return s, nil
}

// prune merges the lowest counters of deleted parents into the reservation for all parents. It does
// not save the result, because the file's reservations remain valid.
func (s *sequences) prune() {
	var deleted []string
	for parent := range s.reserved {
		if parent != allParents && !s.live(parent) {
			deleted = append(deleted, parent)
		}
	}
	slices.SortFunc(deleted, func(a, b string) int { return cmp.Compare(s.unused(b), s.unused(a)) })
	for _, parent := range deleted[min(len(deleted), maxDeletedParents):] {
		s.reserved[allParents] = max(s.reserved[allParents], min(s.unused(parent), halfCount))
		delete(s.reserved, parent)
		delete(s.next, parent)
	}
	s.pruneAt = 2 * max(len(s.reserved), maxDeletedParents)
}

// unused returns a value from which this member has issued none below parent. It prefers the
// counter to the end of the reserved block. Otherwise each pruning could raise the reservation for
// all parents by countBlock, which would reach halfCount after one or two million parents.
func (s *sequences) unused(parent string) uint32 {
	if next, used := s.next[parent]; used {
		return min(next, s.reserved[parent])
	}
	return s.reserved[parent]
}

// readSequences reads the reserved counter values by parent. It returns nil if the file does not
// exist.
func readSequences(path string) (marks map[string]uint32, err error) {
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("eventual: read %s: %w", path, err)
	}
	if err := json.Unmarshal(b, &marks); err != nil {
		return nil, fmt.Errorf("%w: %s: %w: restore the file from a backup or, if the other members have a quorum, move the data directory aside and start the member with a new name and an empty directory", ErrCorrupt, path, err)
	}
	return marks, nil
}

// start initializes the counter of z, whose path is parent, unless it has been used since startup.
func (s *sequences) start(parent string, z *znode) {
	if _, used := s.next[parent]; !used {
		s.next[parent] = max(s.reserved[parent], s.reserved[allParents])
		s.advance(parent, z, countAfterChildren(z, maxCount))
	}
}

// childAdded advances the counter of z, whose path is parent, past a child that has become visible.
// It does nothing if s is nil or the counter has not been used.
func (s *sequences) childAdded(parent string, z *znode, name string) {
	if s == nil {
		return
	}
	if _, used := s.next[parent]; used {
		s.advance(parent, z, countAfter(name, maxCount))
	}
}

// advance raises the counter of z, whose path is parent, to at least next. It wraps the counter if
// the result would exceed maxCount.
func (s *sequences) advance(parent string, z *znode, next uint32) {
	current := s.next[parent]
	if next = max(next, current); next <= maxCount {
		s.next[parent] = next
		return
	}
	if current > halfCount { // a lower counter keeps its value, and so repeats no name
		current, s.reserved[parent] = 0, 0
	}
	s.next[parent] = max(current, countAfterChildren(z, halfCount))
}

// countAfter returns the counter value that follows the one in a znode's name. It returns 0 if the
// name does not end in a sequence number, or if its value exceeds limit.
func countAfter(name string, limit uint32) uint32 {
	if len(name) < suffixDigits {
		return 0
	}
	var number uint64
	for _, digit := range []byte(name[len(name)-suffixDigits:]) {
		if digit < '0' || digit > '9' {
			return 0
		}
		number = 10*number + uint64(digit-'0')
	}
	if count := uint32(number / numberSpan); count <= limit {
		return count + 1
	}
	return 0
}

// countAfterChildren returns the highest result of countAfter for the children of z.
func countAfterChildren(z *znode, limit uint32) (next uint32) {
	for name := range z.extra().kids {
		next = max(next, countAfter(name, limit))
	}
	return next
}

// reserve records on disk that count may have been issued below parent. It fails with
// ErrUnavailable if the disk does.
func (s *sequences) reserve(parent string, count uint32) error {
	old := s.reserved[parent]
	if count < old {
		return nil
	}
	s.reserved[parent] = count + countBlock
	if len(s.reserved) >= s.pruneAt {
		s.prune()
	}
	if err := s.save(); err != nil {
		s.reserved[parent] = old
		return fmt.Errorf("%w: a sequence number could not be reserved: %w",
			tiers.ErrUnavailable, err)
	}
	return nil
}

func (s *sequences) save() error {
	if s.path == "" {
		return nil
	}
	b, err := json.Marshal(s.reserved)
	if err != nil {
		return fmt.Errorf("eventual: encode %s: %w", s.path, err)
	}
	return replaceFile(s.disk, s.path, append(b, '\n'))
}

// numbered appends to path the ten-digit sequence number that combines a counter value and a
// member's number.
func numbered(path string, count, member uint32) string {
	digits := strconv.FormatUint(uint64(count)*numberSpan+uint64(membernum.Slot(member)), 10)
	const zeros = "0000000000"
	return path + zeros[len(digits):] + digits
}

// numberedFor allocates the full path for a sequential create below parent. It fails with
// ErrUnavailable if this member has no number or the disk fails. The caller must hold view.mu.
func (w *writer) numberedFor(parent string, op *tiers.Op) (string, error) {
	member, ok := w.t.cfg.Number()
	if !ok {
		return "", fmt.Errorf("%w: sequential creates need a member number whose last three digits no other member has, which a quorum assigns when this member joins the cluster", tiers.ErrUnavailable)
	}
	v := w.t.view
	s, z := v.sequences, v.znodes[parent]
	s.start(parent, z)
	s.advance(parent, z, member/numberSpan%slotGenerations*slotStride)
	for range maxCount + 1 {
		count := s.next[parent]
		if err := s.reserve(parent, count); err != nil {
			return "", err
		}
		s.advance(parent, z, count+1)
		// A znode from before a wrap may have this name.
		if path := numbered(op.Path, count, member); v.znodes[path] == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w: every sequential znode name that this member can issue is taken",
		tiers.ErrNodeExists)
}
