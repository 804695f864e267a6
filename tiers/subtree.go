package tiers

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// MaxReadBytes limits the total size of the paths and data that a [WantSubtree] query, or the
// [OpGet] operations of one transaction, return. Changing it requires a new feature level.
const MaxReadBytes = 32 << 20

// subtreeTooLargeError names the limit that a subtree exceeds. It matches ErrTooLarge.
type subtreeTooLargeError struct {
	limit int
	unit  string
}

func (e *subtreeTooLargeError) Error() string {
	return fmt.Sprintf("the subtree exceeds the limit of %d %s: read smaller subtrees separately",
		e.limit, e.unit)
}

func (e *subtreeTooLargeError) Unwrap() error { return ErrTooLarge }

// ReadSubtree executes a [WantSubtree] query by calling read for each znode, and stores the result
// in v. It is intended for tier implementations, which must prevent changes during the call.
func (q *Query) ReadSubtree(v *View, read func(Query) (View, error)) error {
	if q.Watch != nil || !ValidPath(q.Path) {
		return &OpError{Op: "read", Path: q.Path,
			Err: fmt.Errorf("%w: a subtree query needs a valid path and no watch", ErrBadArguments)}
	}
	var (
		paths   []string
		results []PartResult
		size    int // of the paths found and the data read so far
	)
	tooLarge := func(limit int, unit string) error {
		return &OpError{Op: "read", Path: q.Path, Err: &subtreeTooLargeError{limit, unit}}
	}
	for stack := []string{q.Path}; len(stack) > 0; {
		path := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		znode, err := read(q.single(Part{path, WantData}))
		if err != nil && (path == q.Path || !errors.Is(err, ErrNoAuth)) {
			return err
		}
		paths, results = append(paths, path), append(results, PartResult{znode, err})
		size += len(znode.Data)
		if size > MaxReadBytes {
			return tooLarge(MaxReadBytes, "bytes")
		}
		if err != nil || znode.Stat.NumChildren == 0 {
			continue
		}
		if len(paths)+len(stack)+int(znode.Stat.NumChildren) > MaxParts {
			return tooLarge(MaxParts, "znodes")
		}
		list, err := read(q.single(Part{path, WantChildren}))
		if err != nil {
			return err
		}
		stack = slices.Grow(stack, len(list.Children))
		prefix := strings.TrimSuffix(path, "/") + "/"
		for _, name := range slices.Backward(list.Children) {
			size += len(prefix) + len(name)
			if size > MaxReadBytes {
				return tooLarge(MaxReadBytes, "bytes")
			}
			stack = append(stack, prefix+name)
		}
		// A result is large, and append would grow a long slice by only a quarter at a time.
		if len(results)+len(stack) > cap(results) {
			more := max(len(stack), min(len(results), MaxParts-len(results)))
			paths, results = slices.Grow(paths, more), slices.Grow(results, more)
		}
	}
	v.Stat, v.Children, v.Parts = results[0].View.Stat, paths, results
	return nil
}

// checkSubtree returns a ContractError if another tree is mounted below path, because separate
// trees have no common state to read.
func (r *table) checkSubtree(path string) error {
	mounts := r.mountsBelow(path)
	if len(mounts) == 0 {
		return nil
	}
	return &ContractError{
		Tier: "router", Path: path,
		What: fmt.Sprintf("reading a subtree that contains %s, which is on another tier,", mounts[0]),
		Hint: "read the subtrees of each tier separately",
	}
}
