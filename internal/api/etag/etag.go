// Package etag defines the entity tags of values in Strata's HTTP APIs, and evaluates the headers
// If-Match and If-None-Match of a write. The tag of a value is its version number in double quotes.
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

// Unknown stands for the version of a value whose history cannot be read.
const Unknown int64 = -2

// Of returns the entity tag of a value with the given version number.
func Of(version int64) string { return strconv.Quote(strconv.FormatInt(version, 10)) }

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

// parseTags returns the entity tags in a header. An empty header is an error, because it usually
// comes from a script that has failed to read the ETag.
func parseTags(r *http.Request, header string) (tags []string, err error) {
	for _, list := range r.Header.Values(header) {
		for tag := range strings.SplitSeq(list, ",") {
			tag = strings.TrimSpace(tag)
			rest, opened := strings.CutPrefix(strings.TrimPrefix(tag, "W/"), `"`)
			if quoted := opened && strings.HasSuffix(rest, `"`); !quoted && tag != "*" {
				return nil, fmt.Errorf(`%w: %s: %.100s: want *, or the ETag of GET /v1/tree/value with its quotes, like "3"`,
					tiers.ErrBadArguments, header, list)
			}
			tags = append(tags, tag)
		}
	}
	return tags, nil
}

// IsSet reports whether the request has either header.
func (c Condition) IsSet() bool { return c.match != nil || c.noneMatch != nil }

// RequiresUnknown reports whether If-Match lists only the tag of [Unknown], and so can never hold.
func (c Condition) RequiresUnknown() bool {
	return len(c.match) == 1 && strings.TrimPrefix(c.match[0], "W/") == Of(Unknown)
}

// Check returns an error with status 412 unless c holds for a value with the given version. The
// error names the operation op and the path.
func (c Condition) Check(op, path string, version int64, exists bool) error {
	tag, unknown := Of(version), Of(Unknown)
	listed := func(tags []string, tag string) bool {
		return exists && (slices.Contains(tags, "*") || tag != unknown && slices.Contains(tags, tag))
	}
	failed := func(header string) error {
		state := "does not exist"
		if exists {
			state = "has the ETag " + tag
		}
		return httpjson.Errorf(http.StatusPreconditionFailed,
			"%s %s: %s does not hold, because the value %s: read the current value and retry",
			op, path, header, state)
	}

	// An unknown version could be any version, so it satisfies neither header. Only If-None-Match
	// accepts weak tags.
	switch {
	case c.match != nil && !listed(c.match, tag):
		return failed("If-Match")
	case listed(c.noneMatch, tag), listed(c.noneMatch, "W/"+tag),
		slices.Contains(c.noneMatch, unknown), slices.Contains(c.noneMatch, "W/"+unknown),
		c.noneMatch != nil && version == Unknown:
		return failed("If-None-Match")
	}
	return nil
}
