// Package etag defines the entity tags of values in Strata's HTTP APIs, and evaluates the headers
// If-Match and If-None-Match of a write.
//
// The tag of a value is derived from the zxid of its last write, so it changes whenever the znode is
// modified or recreated, and is equal at all servers. A condition can also list a version number in
// double quotes, which no tag resembles.
package etag

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// prefix starts every entity tag. It is not "0x", which some languages parse as a version number.
const prefix = `"z`

// Of returns the entity tag of a value whose znode has the given Mzxid.
func Of(mzxid tiers.Zxid) string {
	tag := append(make([]byte, 0, len(prefix)+len(`ffffffffffffffff"`)), prefix...)
	return string(append(strconv.AppendUint(tag, uint64(mzxid), 16), '"'))
}

// Condition holds the entity tags of If-Match and If-None-Match. The zero value always holds.
type Condition struct {
	match, noneMatch []string // with their quotes; nil if the header is absent
}

// Parse returns the condition in the headers of r. Errors wrap tiers.ErrBadArguments.
func Parse(r *http.Request) (c Condition, err error) {
	if c.match, err = parseTags(r, "If-Match"); err != nil {
		return c, err
	}
	c.noneMatch, err = parseTags(r, "If-None-Match")
	return c, err
}

// parseTags returns the entity tags in a header. An empty header or tag is an error, because it
// usually comes from a script that has failed to read the ETag.
func parseTags(r *http.Request, header string) (tags []string, err error) {
	for _, list := range r.Header.Values(header) {
		for tag := range strings.SplitSeq(list, ",") {
			tag = strings.TrimSpace(tag)
			rest, opened := strings.CutPrefix(strings.TrimPrefix(tag, "W/"), `"`)
			text, closed := strings.CutSuffix(rest, `"`)
			if valid := opened && closed && text != ""; !valid && tag != "*" {
				return nil, fmt.Errorf(`%w: %s: %.100s: want *, or the value's ETag with its quotes, like "z10000002a"`,
					tiers.ErrBadArguments, header, list)
			}
			tags = append(tags, tag)
		}
	}
	return tags, nil
}

// IsSet reports whether the request has either header.
func (c Condition) IsSet() bool { return c.match != nil || c.noneMatch != nil }

// HasMatch reports whether the request has If-Match.
func (c Condition) HasMatch() bool { return c.match != nil }

// ListsVersion reports whether either header has anything other than * and the results of [Of].
func (c Condition) ListsVersion() bool {
	isVersion := func(tag string) bool {
		return tag != "*" && !strings.HasPrefix(strings.TrimPrefix(tag, "W/"), prefix)
	}
	return slices.ContainsFunc(c.match, isVersion) || slices.ContainsFunc(c.noneMatch, isVersion)
}

// State is the current state of a value. The zero value describes a missing znode.
type State struct {
	Exists  bool
	Mzxid   tiers.Zxid
	Version int64 // needed only if [Condition.ListsVersion]
}

// Check returns an error with status 412 unless c holds for a value in the given state. The error
// names the operation op and the path.
func (c Condition) Check(op, path string, s State) error {
	tag, version := Of(s.Mzxid), strconv.Quote(strconv.FormatInt(s.Version, 10))
	matches := func(listed string) bool {
		return s.Exists && (listed == "*" || listed == tag || listed == version)
	}
	matchesWeakly := func(listed string) bool { return matches(strings.TrimPrefix(listed, "W/")) }

	var header string
	switch {
	case c.match != nil && !slices.ContainsFunc(c.match, matches):
		header = "If-Match"
	case slices.ContainsFunc(c.noneMatch, matchesWeakly):
		header = "If-None-Match"
	default:
		return nil
	}

	state := "has the ETag " + tag
	if !s.Exists {
		state = "does not exist"
	} else if c.ListsVersion() {
		state += " and the version " + version
	}
	return httpjson.Errorf(http.StatusPreconditionFailed,
		"%s %s: %s does not hold, because the value %s: read the current value and retry",
		op, path, header, state)
}
