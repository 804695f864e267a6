package lock

import (
	"crypto/rand"
	"encoding/hex"
	"strconv"
	"strings"
)

// sequenceDigits is the number of digits that a sequential create appends to a znode name.
const sequenceDigits = 10

// mutexName returns the znode name, without the sequence number, for a Mutex contender.
func (o *options) mutexName(id string) string {
	if o.latch {
		return curatorName(id, "latch-")
	}
	if o.curator {
		return curatorName(id, "lock-")
	}
	return id + "__lock__"
}

// curatorName returns a znode name in the format of Curator's protected mode, which embeds a UUID
// so that a client can find its znode after a lost response.
func curatorName(id, what string) string {
	return "_c_" + id[:8] + "-" + id[8:12] + "-" + id[12:16] + "-" + id[16:20] + "-" + id[20:] +
		"-" + what
}

// newID returns a random (version 4) UUID as 32 hexadecimal digits.
func newID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // crypto/rand.Read never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80
	return hex.EncodeToString(b[:])
}

// kind is the lock mode that a contender requests.
type kind uint8

const (
	none      kind = iota // the znode is not a contender
	exclusive             // a mutex, an election, or a writer with kazoo's naming
	writer                // a writer with Curator's naming
	reader
)

// parse returns the lock mode and the sequence number encoded in a contender's znode name.
func parse(name string) (k kind, n int64) {
	if len(name) < sequenceDigits {
		return none, 0
	}
	marker, digits := name[:len(name)-sequenceDigits], name[len(name)-sequenceDigits:]
	switch {
	case strings.HasSuffix(marker, "__lock__"), strings.HasSuffix(marker, "lock-"),
		strings.HasSuffix(marker, "latch-"):
		k = exclusive
	case strings.HasSuffix(marker, "__WRIT__"):
		k = writer
	case strings.HasSuffix(marker, "__rlock__"), strings.HasSuffix(marker, "__READ__"):
		k = reader
	default:
		return none, 0
	}
	u, err := strconv.ParseUint(digits, 10, 63)
	if err != nil {
		return none, 0
	}
	return k, int64(u)
}

// nearestPredecessor returns the contender that the named one must wait for: the closest earlier
// one with a conflicting lock mode, or "" if there is none. The boolean result is false if the
// named contender is not among the children.
func nearestPredecessor(
	children []string, name string, waitsFor func(kind) bool,
) (predecessor string, found bool) {
	_, mine := parse(name)
	best := int64(-1)
	for _, child := range children {
		if child == name {
			found = true
			continue
		}
		if k, n := parse(child); waitsFor(k) && n < mine && n > best {
			best, predecessor = n, child
		}
	}
	return predecessor, found
}

// These predicates select the lock modes that conflict with a request.
func isExclusive(k kind) bool { return k == exclusive }                // blocks a mutex
func isWriter(k kind) bool    { return k == exclusive || k == writer } // blocks a reader
func isAny(k kind) bool       { return k != none }                     // blocks a writer

// mutexPredecessor returns the contender that a mutex contender must wait for.
func mutexPredecessor(children []string, name string) (predecessor string, found bool) {
	return nearestPredecessor(children, name, isExclusive)
}

// anyOf returns a function that reports whether any child of a lock's znode requests one of the
// selected lock modes.
func anyOf(wanted func(kind) bool) func(children []string) bool {
	return func(children []string) bool {
		for _, child := range children {
			if k, _ := parse(child); wanted(k) {
				return true
			}
		}
		return false
	}
}
