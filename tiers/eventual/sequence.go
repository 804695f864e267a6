package eventual

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/strata-coord/strata/internal/membernum"
	"github.com/strata-coord/strata/tiers"
)

const (
	sequencesFile = "sequences.json"
	// A sequence number is this member's counter times numberSpan, plus the member's slot (see
	// package membernum). It must fit in 31 bits, because ZooKeeper clients parse the ten-digit
	// suffix as a signed integer.
	numberSpan = membernum.Slots
	maxCount   = (1<<31-1)/numberSpan - 1
	// slotStride is how much later than its previous owner a member starts to count in a slot. It
	// thus avoids the names of znodes that this owner created, even of those that were deleted.
	slotStride = 20_000
	// countBlock is the number of counter values reserved by one disk write.
	countBlock = 1000
)

// sequences holds this member's counters for sequential creates, one per parent. A value is never
// issued twice, even after a crash: values are reserved on disk in blocks before they are used, and
// a restart skips the rest of the reserved block. A counter resets only when its parent is
// recreated, or when it is exhausted after about 2.1 million creates. All fields are guarded by
// view.mu.
type sequences struct {
	// path is the file that stores the reservations. If it is empty, nothing is persisted, because
	// a member without a directory is a new member after each restart.
	path          string
	next          map[string]uint32 // the next counter value, by parent
	reserved      map[string]uint32 // the end of the block reserved on disk, by parent
	parentCreated map[string]uint64 // creation clock of each parent used since startup
}

// openSequences loads the reserved counter values from dir. It discards the counters of parents for
// which live returns false.
func openSequences(dir string, live func(parent string) bool) (*sequences, error) {
	s := &sequences{next: make(map[string]uint32), reserved: make(map[string]uint32),
		parentCreated: make(map[string]uint64)}
	if dir == "" {
		return s, nil
	}
	s.path = filepath.Join(dir, sequencesFile)
	marks, err := readSequences(s.path)
	if err != nil {
		return nil, err
	}
	for parent, m := range marks {
		if live(parent) {
			s.next[parent], s.reserved[parent] = m, m
		}
	}
	return s, nil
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
		return nil, fmt.Errorf("%w: %s: %w: restore the file from a backup, or restart the member with a new name and an empty directory", ErrCorrupt, path, err)
	}
	return marks, nil
}

// take returns the next counter value for a sequential create below parent. The counter restarts if
// the parent's creation clock, born, shows that the parent was recreated. It fails with
// ErrUnavailable if further values cannot be reserved on disk.
func (s *sequences) take(parent string, born uint64) (uint32, error) {
	if last, ok := s.parentCreated[parent]; ok && last != born || s.next[parent] > maxCount {
		s.next[parent], s.reserved[parent] = 0, 0
	}
	s.parentCreated[parent] = born
	n := s.next[parent]
	if n >= s.reserved[parent] {
		old := s.reserved[parent]
		s.reserved[parent] = n + countBlock
		if err := s.save(); err != nil {
			s.reserved[parent] = old
			return 0, fmt.Errorf("%w: a sequence number could not be reserved: %w",
				tiers.ErrUnavailable, err)
		}
	}
	s.next[parent] = n + 1
	return n, nil
}

func (s *sequences) save() error {
	if s.path == "" {
		return nil
	}
	b, err := json.Marshal(s.reserved)
	if err != nil {
		return fmt.Errorf("eventual: encode %s: %w", s.path, err)
	}
	return replaceFile(s.path, append(b, '\n'))
}

// numbered appends to path the ten-digit sequence number that combines a counter value and a
// member's number.
func numbered(path string, count, member uint32) string {
	shifted := (uint64(count) + uint64(member/numberSpan)*slotStride) % (maxCount + 1)
	digits := strconv.FormatUint(shifted*numberSpan+uint64(membernum.Slot(member)), 10)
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
	z := w.t.view.znodes[parent]
	born, _ := z.clocks()
	// Do not reset the counter of a parent that has children. Its creation clock may have changed
	// only because two members created it concurrently.
	if len(z.extra().kids) > 0 {
		born = cmp.Or(w.sequences.parentCreated[parent], born)
	}
	for range maxCount + 1 {
		count, err := w.sequences.take(parent, born)
		if err != nil {
			return "", err
		}
		// A client may have created a znode with this name explicitly.
		if path := numbered(op.Path, count, member); w.t.view.znodes[path] == nil {
			return path, nil
		}
	}
	return "", fmt.Errorf("%w: every sequential znode name that this member can issue is taken",
		tiers.ErrNodeExists)
}
