package locknames

import (
	"errors"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// ErrMisordered is matched by the errors of Census.Admit, which match tiers.ErrBadArguments too.
// Curator reports that code to the application. It would retry after NoNode or ConnectionLoss.
var ErrMisordered = errors.New("an earlier contender has a name that Curator cannot order, so both could hold the lock")

// recipe identifies the Curator recipes that sort contenders in the same way.
type recipe uint8

const (
	noRecipe  recipe = iota // kazoo's names, which no Curator recipe can order
	mutex                   // InterProcessMutex, LeaderSelector and the mutex of a semaphore
	latch                   // LeaderLatch
	readWrite               // InterProcessReadWriteLock
	recipes                 // number of values
)

// Census counts the contenders in one directory, to decide whether Curator may join them.
//
// Each Curator recipe sorts a directory by the text after its own marker, such as "lock-" for a
// mutex. It compares a name without that marker as a whole, so such a name sorts after the digits
// of a sequence number. For example, Curator's mutex puts _c_UUID-lock-0000000001 ahead of
// 9f3c__lock__0000000000, and takes the lock although the earlier contender holds it. A server
// cannot correct that order, but it can refuse the create with which Curator joins the queue.
//
// A request is refused if it comes from a Curator recipe, and the directory has a contender of
// another library that lacks the recipe's marker. Curator's own contenders are not counted. Its
// recipes ignore each other at ZooKeeper too, so an application may use one directory for a latch
// and an unrelated mutex. Names show the library:
//
//	_c_<version 4 UUID>-MARKER   Curator
//	_c_<version 8 UUID>-MARKER   Strata, with lock.CuratorNames or lock.LatchNames
//	_c_<32 hex digits>-lock-     go-zookeeper
//	<32 hex digits>__lock__      kazoo, and Strata by default
//
// The logs and snapshots of releases up to 0.11.0 have requests of Strata with version 4 too. Admit
// recognizes those requests by tiers.Implicit, but their znodes pass for Curator's.
//
// The counts depend only on the set of names, so every replica has the same ones, whether it was
// built from the log or from a snapshot. The rule decides the results of log entries, and can
// therefore change only with a feature level. The zero value describes an empty directory.
type Census struct {
	foreign [recipes]int32 // contenders of other libraries, by the recipe that can order them
}

// Add counts a new child of the directory.
func (c *Census) Add(name string) {
	if r, ok := foreignContender(name); ok {
		c.foreign[r]++
	}
}

// Remove reverts Add for a deleted child.
func (c *Census) Remove(name string) {
	if r, ok := foreignContender(name); ok {
		c.foreign[r]--
	}
}

// Admit returns an error if the create op is a request of Curator that would overtake a contender
// in the directory. It takes constant time.
func (c *Census) Admit(op *tiers.Op) error {
	// The holder of Curator's write lock takes the read lock with a create that is not sequential.
	// It reuses the writer's sequence number, so all other contenders are later.
	if op.Mode != tiers.EphemeralSequential || op.Version == tiers.Implicit {
		return nil
	}
	own := curatorRecipe(op.Path[strings.LastIndexByte(op.Path, '/')+1:])
	if own == noRecipe {
		return nil
	}
	for r, n := range c.foreign {
		if n > 0 && recipe(r) != own {
			return fmt.Errorf("%w: %w: give each lock its own path, or make all its clients use %s",
				tiers.ErrBadArguments, ErrMisordered, own.names())
		}
	}
	return nil
}

// names describes how the other clients of a lock get names that the recipe can order.
func (r recipe) names() string {
	switch r {
	case latch:
		return "the names of Curator's LeaderLatch (in Go, lock.NewElection with lock.LatchNames)"
	case readWrite:
		return "the names of Curator's read-write lock (in Go, lock.NewRW with lock.CuratorNames)"
	default:
		return "the names of Curator's mutex (in Go, lock.New or lock.NewElection with lock.CuratorNames)"
	}
}

// foreignContender reports whether name is a contender of a library other than Curator, and returns
// the recipe that can order it.
func foreignContender(name string) (r recipe, ok bool) {
	if mode, _ := Parse(name); mode == None {
		return noRecipe, false
	}
	prefix := name[:len(name)-sequenceDigits]
	if curatorRecipe(prefix) != noRecipe {
		return noRecipe, false
	}
	r, rest := cutMarker(prefix)
	if r == mutex || r == latch {
		// These markers also end ordinary words, as in an application's "block-0000000001".
		return r, rest == "" || !isLetter(rest[len(rest)-1])
	}
	return r, true
}

func isLetter(b byte) bool { return 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z' }

// cutMarker returns the recipe whose marker ends prefix, and the text before that marker.
func cutMarker(prefix string) (r recipe, rest string) {
	for _, m := range [...]struct {
		marker string
		recipe recipe
	}{{"lock-", mutex}, {"latch-", latch}, {"__READ__", readWrite}, {"__WRIT__", readWrite}} {
		if rest, ok := strings.CutSuffix(prefix, m.marker); ok {
			return m.recipe, rest
		}
	}
	return noRecipe, prefix
}

// curatorPattern describes the text before the marker in Curator's names. Each x stands for a
// hexadecimal digit, and V for the version of the UUID.
const curatorPattern = "_c_xxxxxxxx-xxxx-Vxxx-xxxx-xxxxxxxxxxxx-"

// StrataUUIDVersion is the version of the UUIDs in the names of Strata's contenders. RFC 9562
// reserves it for custom formats.
const StrataUUIDVersion = 8

// curatorRecipe returns the Curator recipe that creates contenders whose name is prefix and a
// sequence number, or noRecipe if there is none.
func curatorRecipe(prefix string) recipe {
	r, rest := cutMarker(prefix)
	if len(rest) != len(curatorPattern) {
		return noRecipe
	}
	for i := range len(rest) {
		if !matchesPattern(rest[i], curatorPattern[i]) {
			return noRecipe
		}
	}
	return r
}

// matchesPattern reports whether b matches the given byte of curatorPattern.
func matchesPattern(b, pattern byte) bool {
	isHex := '0' <= b && b <= '9' || 'a' <= b && b <= 'f'
	switch pattern {
	case 'x':
		return isHex
	case 'V':
		return isHex && b != '0'+StrataUUIDVersion
	default:
		return b == pattern
	}
}
