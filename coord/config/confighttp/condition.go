package confighttp

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/tiers"
)

// condition is what a write requires of the value's current version. All its parts must hold.
type condition struct {
	seen *int64 // the query parameter, or nil
	// The entity tags of If-Match and If-None-Match, with their quotes, or nil. The tag of a value
	// is its version number, as in the ETag of GET /v1/tree/value.
	match, noneMatch []string
}

func parseCondition(r *http.Request) (c condition, err error) {
	for _, name := range []string{"seen", "version"} {
		if queryParam(r, name) == fmt.Sprint(UnknownVersion) {
			return c, fmt.Errorf("%w: %s=%d: the version was unknown when the value was read: read the value again while a quorum is reachable",
				tiers.ErrBadArguments, name, UnknownVersion)
		}
	}
	if text := queryParam(r, "seen"); text != "" {
		seen, err := strconv.ParseInt(text, 10, 64)
		if err != nil || seen < config.Never {
			return c, fmt.Errorf("%w: seen=%s: want a version number, or -1 for none",
				tiers.ErrBadArguments, text)
		}
		c.seen = &seen
	}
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

func (c condition) hasHeaders() bool { return c.match != nil || c.noneMatch != nil }

// write makes a change if the condition holds. If seen is not nil, change must fail with a
// *config.ChangedError unless that is the current version.
func (c condition) write(change func(seen *int64) error) error {
	if !c.hasHeaders() {
		return change(c.seen)
	}

	// The headers can admit several versions. The first attempt expects an impossible one, to learn
	// the current version. Each further attempt expects a version that has passed the check.
	expected := int64(math.MaxInt64)
	for {
		err := change(&expected)
		changed, ok := errors.AsType[*config.ChangedError](err)
		if !ok {
			return err
		}
		if err := c.check(changed.Path, &changed.Is); err != nil {
			return err
		}
		expected = changed.Is.Number
	}
}

// check returns an error unless the condition holds for the current version of path.
func (c condition) check(path string, current *tiers.Revision) error {
	exists := current.Number != config.Never && !current.Deleted
	tag := fmt.Sprintf(`"%d"`, current.Number)
	listed := func(tags []string, tag string) bool {
		return exists && (slices.Contains(tags, "*") || slices.Contains(tags, tag))
	}
	failed := func(header string) error {
		state := "does not exist"
		if exists {
			state = "has the ETag " + tag
		}
		return httpjson.WithStatus(http.StatusPreconditionFailed, fmt.Errorf(
			"write %s: %s does not hold, because the value %s: read the current value and retry",
			path, header, state))
	}

	// An unknown version could be the current one, so it satisfies neither header.
	unknown := fmt.Sprintf(`"%d"`, UnknownVersion)
	switch {
	case c.match != nil && !listed(c.match, tag):
		return failed("If-Match")
	case listed(c.noneMatch, tag), listed(c.noneMatch, "W/"+tag), // only this header accepts weak tags
		slices.Contains(c.noneMatch, unknown), slices.Contains(c.noneMatch, "W/"+unknown):
		return failed("If-None-Match")
	case c.seen == nil, *c.seen == current.Number, *c.seen == config.Never && !exists:
		return nil
	}
	return &config.ChangedError{Path: path, Seen: *c.seen, Is: *current}
}
