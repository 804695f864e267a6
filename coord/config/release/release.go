package release

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/text/pathcheck"
	"github.com/strata-coord/strata/tiers"
)

// Tree provides access to the znode tree. *coord.Node and *agent.Agent implement it.
type Tree tiers.Provider

// Release is a named set of changes that are applied atomically. Its name must differ from those of
// the cluster's other releases and rollouts.
type Release struct {
	Name    string // letters, digits, dots, dashes and underscores
	Message string // stored in the history of every changed path
	Changes []Change
	// As holds ACL identities to read and write with, in addition to those of the connection. A
	// tiers.Tag among them is recorded as the author of the new versions.
	As []tiers.Identity
}

// Change sets or deletes the value of one path.
type Change struct {
	Path   string
	Value  []byte
	Delete bool // delete the znode instead of setting Value
	// Base makes the release conditional: if it is not nil, the release is rejected unless the path
	// has this version. It is the Number of a tiers.Revision, or [None] if the path must have no
	// value and no version history.
	Base *int64

	// followsZnode marks an inline document of a release file that specifies no format.
	followsZnode bool
}

// None is the version number of a path that has no value and no version history.
const None int64 = -1

const (
	maxChanges = 1000
	maxName    = revert.MaxName
)

func (r *Release) check() error {
	if err := checkName(r.Name); err != nil {
		return err
	}
	switch n := len(r.Changes); {
	case n == 0:
		return fmt.Errorf("release %s has no changes", r.Name)
	case n > maxChanges:
		return fmt.Errorf("release %s: %d changes: the maximum is %d", r.Name, n, maxChanges)
	}
	seen := make(map[string]bool, len(r.Changes))
	for _, c := range r.Changes {
		switch {
		case !tiers.ValidPath(c.Path) || c.Path == "/":
			return fmt.Errorf("release %s: %q: %s", r.Name, c.Path,
				pathcheck.Advice(c.Path, "/config/limits"))
		case tiers.AtOrBelow(c.Path, "/zookeeper"):
			return fmt.Errorf("release %s: %s: paths below /zookeeper are reserved", r.Name,
				c.Path)
		case seen[c.Path]:
			return fmt.Errorf("release %s: %s is listed more than once", r.Name, c.Path)
		}
		seen[c.Path] = true
	}
	return nil
}

func checkName(name string) error {
	other := func(r rune) bool {
		return !strings.ContainsRune("._-", r) && (r < '0' || r > '9') && (r < 'a' || r > 'z') &&
			(r < 'A' || r > 'Z')
	}
	if name == "" || name == "." || name == ".." || len(name) > maxName ||
		strings.ContainsFunc(name, other) {
		return fmt.Errorf("release %q: want a name of letters, digits, dots, dashes and underscores, like sale-2", name)
	}
	return nil
}

var (
	// ErrNameTaken indicates that a release or a rollout with the same name already exists.
	ErrNameTaken = ctxerr.NewResult("a release with this name already exists: choose another name")
	// ErrNothing indicates that every path already has the value that the release would set.
	ErrNothing = ctxerr.NewResult("the release changes nothing: all values already match")
)

// Difference describes a path whose current version is not the one that a release expects.
type Difference struct {
	Path string
	Want int64 // the expected version
	// Is describes the path's current version, including its author and time if the path keeps a
	// version history.
	Is tiers.Revision
}

// ChangedError indicates that values have changed since a release was prepared. The release was not
// applied.
type ChangedError struct {
	Name    string
	Changes []Difference
}

func (e *ChangedError) Error() string {
	var list []string
	for _, d := range e.Changes {
		text := d.Path
		switch d.Is.Number {
		case None:
			text += " has been deleted"
		case d.Want:
			text += " has been recreated"
		default:
			text += fmt.Sprintf(" is at version %d, not %d", d.Is.Number, d.Want)
		}
		for _, id := range d.Is.Who {
			if id.ID != "" { // the scheme "super" has none
				text += ", by " + printable(id.ID)
			}
		}
		if d.Is.Note != "" {
			text += fmt.Sprintf(" (%s)", printable(d.Is.Note))
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return fmt.Sprintf("release %s was not applied because values have changed: %s",
		e.Name, strings.Join(list, "; "))
}

// printable replaces non-printable characters with spaces, so that untrusted text cannot inject
// line breaks or terminal escape sequences.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
