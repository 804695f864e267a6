package migration

import (
	"strings"
	"unicode/utf8"

	"github.com/strata-coord/strata/tiers"
)

// ValidPath reports whether an imported znode can have the path p. It is like [tiers.ValidPath],
// but allows every character except NUL: ZooKeeper 3.4 accepted some that later releases forbid,
// such as U+001F and U+007F, and all releases load them from their files.
func ValidPath(p string) bool {
	if tiers.ValidPath(p) {
		return true
	}
	return utf8.ValidString(p) && tiers.ValidPath(strings.Map(func(r rune) rune {
		if r == 0 || r == '/' || r == '.' {
			return r
		}
		return '_'
	}, p))
}
