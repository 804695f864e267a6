package locknames

import (
	"regexp"
	"strings"
)

// Mode is the access that a contender requests, according to the name of its znode.
//
// Members shorten the listing of a queue by mode (see tiers.Query.Contender), and clients decide
// from that listing who holds the lock. Both must therefore classify names identically, in every
// release.
type Mode uint8

const (
	None      Mode = iota // the znode is not a contender
	Exclusive             // a mutex, an election, or a writer with kazoo's naming
	Writer                // a writer with Curator's naming
	Reader
)

// First returns the contender with the lowest sequence number, or "" and None if there is none.
func First(children []string) (first string, mode Mode) {
	var lowest int64
	for _, name := range children {
		if m, n := Parse(name); m != None && (first == "" || n < lowest) {
			first, mode, lowest = name, m, n
		}
	}
	return first, mode
}

// Parse returns the mode and the sequence number in the name or path of a contender's znode.
func Parse(name string) (mode Mode, sequence int64) {
	if len(name) < sequenceDigits {
		return None, 0
	}
	marker, digits := name[:len(name)-sequenceDigits], name[len(name)-sequenceDigits:]
	switch {
	case strings.HasSuffix(marker, "__lock__"), strings.HasSuffix(marker, "lock-"),
		strings.HasSuffix(marker, "latch-"):
		mode = Exclusive
	case strings.HasSuffix(marker, "__WRIT__"):
		mode = Writer
	case strings.HasSuffix(marker, "__rlock__"), strings.HasSuffix(marker, "__READ__"):
		mode = Reader
	default:
		return None, 0
	}
	for _, digit := range []byte(digits) {
		if digit < '0' || digit > '9' {
			return None, 0
		}
		sequence = 10*sequence + int64(digit-'0')
	}
	return mode, sequence
}

// KazooPermit matches the znode name of a semaphore's permit in kazoo's layout. It has a numeric
// suffix if its holder has several permits.
var KazooPermit = regexp.MustCompile(`^([0-9a-f]{32})(-\d+)?$`)
