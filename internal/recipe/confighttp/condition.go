package confighttp

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/api/etag"
	"github.com/strata-coord/strata/internal/api/httpinput"
	"github.com/strata-coord/strata/tiers"
)

// condition is what a write requires of the value's current version. All its parts must hold.
type condition struct {
	seen    *int64      // the query parameter, or nil
	zxid    *tiers.Zxid // the expected Stat.Mzxid, or nil
	headers etag.Condition
}

func parseCondition(r *http.Request) (c condition, err error) {
	for _, name := range []string{"seen", "version"} {
		if httpinput.Param(r, name) == fmt.Sprint(UnknownVersion) {
			return c, fmt.Errorf("%w: %s=%d: the version was unknown when the value was read: read the value again while a quorum is reachable",
				tiers.ErrBadArguments, name, UnknownVersion)
		}
	}
	if r.URL.Query().Has("seen") {
		// An empty parameter comes from a script that has found no version, or has failed to read
		// it. That script may create the value, but must not overwrite one.
		text := cmp.Or(httpinput.Param(r, "seen"), fmt.Sprint(config.Never))
		seen, err := strconv.ParseInt(text, 10, 64)
		if err != nil || seen < config.Never {
			return c, fmt.Errorf("%w: seen=%s: want a version number, or -1 for none",
				tiers.ErrBadArguments, text)
		}
		c.seen = &seen
	}
	c.headers, err = etag.Parse(r)
	return c, err
}

// ParseChangedZxid returns the parameter changed_zxid, or nil if it is absent. An empty one is an
// error, because it usually comes from a script that has failed to read it.
func ParseChangedZxid(r *http.Request) (*tiers.Zxid, error) {
	if !r.URL.Query().Has("changed_zxid") {
		return nil, nil
	}
	text := httpinput.Param(r, "changed_zxid")
	zxid, err := strconv.ParseInt(text, 0, 64)
	if err != nil {
		return nil, fmt.Errorf("%w: changed_zxid=%.100q: want a zxid like 0x1f, as GET /v1/tree returns it",
			tiers.ErrBadArguments, text)
	}
	return new(tiers.Zxid(zxid)), nil
}

// write makes a change if the condition holds. If seen is not nil, change must fail with a
// *config.ChangedError unless that is the number or the zxid of the current version.
func (c condition) write(change func(seen *int64) error) error {
	if !c.headers.IsSet() && c.zxid == nil {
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
		if exists(&changed.Is) { // a recreated znode can have the same number
			expected = int64(changed.Is.Zxid)
		}
	}
}

func exists(current *tiers.Revision) bool { return current.Number != config.Never && !current.Deleted }

// check returns an error unless the condition holds for the current version of path.
func (c condition) check(path string, current *tiers.Revision) error {
	state := etag.State{Exists: exists(current), Mzxid: current.Zxid, Version: current.Number}
	if err := c.headers.Check("write", path, state); err != nil {
		return err
	}
	// The version comes first, because its error is more specific.
	if c.seen != nil && *c.seen != current.Number && (*c.seen != config.Never || state.Exists) {
		return &config.ChangedError{Path: path, Seen: *c.seen, Is: *current}
	}
	if c.zxid != nil && (!state.Exists || *c.zxid != current.Zxid) {
		return &config.ChangedError{Path: path, Seen: current.Number, Is: *current}
	}
	return nil
}
