package tiers

import (
	"errors"
	"fmt"
	"strings"
)

// NoCursor, as the Query.Revision of a [WantChanges] query, requests only the current cursor.
const NoCursor = -1

// LogPage is the result of a [WantChanges] query.
type LogPage struct {
	Commits []LoggedCommit // in the order of their zxids
	// After is the cursor of the next page. If it is below View.Zxid, that page can be read
	// immediately, even if this one is empty.
	After Zxid
}

// LoggedCommit holds all changes that one commit has made at or below the path of the query.
type LoggedCommit struct {
	Zxid    Zxid
	Changes []LoggedChange // sorted by path
	Hidden  int            // the number of further changes, which the caller may not read
}

// LoggedChange is the net creation, deletion or new value of one znode in a commit.
type LoggedChange struct {
	Path     string
	Old, New LoggedState
}

// LoggedState is a znode before or after a commit. The zero value means that it did not exist.
type LoggedState struct {
	Exists bool
	// Data is shared, and must not be modified. It is nil for a large value, and in a commit whose
	// values the log has omitted. Stat.DataLength is the size of the value in all cases.
	Data []byte
	Stat Stat // without NumChildren and Cversion
}

// Size returns the total length of the paths and values in p, plus overhead for each commit and
// each state. p may be nil.
func (p *LogPage) Size(overhead int) (size int) {
	if p == nil {
		return 0
	}
	for _, commit := range p.Commits {
		size += overhead
		for i := range commit.Changes {
			c := &commit.Changes[i]
			size += 2*overhead + len(c.Path) + len(c.Old.Data) + len(c.New.Data)
		}
	}
	return size
}

// checkChanges returns a ContractError unless one change log can hold all changes below path. No
// log records /zookeeper, so the routes there do not count.
func (r *table) checkChanges(t Tier, path string) error {
	const reserved = "/zookeeper"
	c := t.Contract(path)
	refusal := &ContractError{Tier: c.Tier, Path: path, What: "reading a change log"}
	switch {
	case AtOrBelow(path, reserved):
		refusal.Hint = "no change log records " + reserved
		return refusal
	case !c.ReplicatedZxids:
		refusal.Hint = "route the path to the strong tier, or to the readonly one"
		return refusal
	}

	for _, x := range r.longestFirst {
		if x.Prefix != path && AtOrBelow(x.Prefix, path) && !AtOrBelow(x.Prefix, reserved) {
			refusal.Tier, refusal.Hint = "router", "read the changes of each route separately"
			refusal.What = fmt.Sprintf("reading the changes of a path that contains the route %s", x.Prefix)
			return refusal
		}
	}
	return nil
}

// explainNoChangeLog adds the command that enables a change log for path to err, if that is
// ErrNoChangeLog. Below the root route, it suggests a new route, which logs fewer znodes.
func (r *table) explainNoChangeLog(path string, err error) error {
	if !errors.Is(err, ErrNoChangeLog) {
		return err
	}
	prefix, t := r.route(path)
	if prefix == "/" {
		prefix = path
	}
	const plain = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"
	if needsQuotes := strings.Trim(prefix, plain) != ""; needsQuotes {
		prefix = "PREFIX"
	}

	c := t.Contract(path)
	route := prefix + "=" + c.Tier
	if c.MaxStaleness > 0 {
		route += fmt.Sprintf(",max-staleness=%v", c.MaxStaleness)
	}
	return &OpError{Op: "read", Path: path, Err: fmt.Errorf(
		`%w: enable one with "strata routes set %s,changes=64MiB --yes"`, ErrNoChangeLog, route)}
}
