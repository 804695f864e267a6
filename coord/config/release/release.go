package release

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/strata-coord/strata/tiers"
)

// Tree is what this package needs of a *coord.Node or an *agent.Agent.
type Tree tiers.Provider

// Release is a set of changes with a name, which no other release of the cluster has.
type Release struct {
	Name    string // letters, digits, dots, dashes and underscores
	Message string // kept with the versions that it makes
	Changes []Change
	// As is who reads and writes the values, besides what the members know of this program. A
	// tiers.Tag is kept with the versions.
	As []tiers.Identity
}

// Change is what a release does with one path.
type Change struct {
	Path   string
	Value  []byte
	Delete bool // in the place of Value
	// Base, if set, is the version that the change was made for: the Number of a tiers.Revision, or
	// None. The release does not apply to another one.
	Base *int64
}

// None is the version of a path that has never existed.
const None int64 = -1

const (
	maxChanges = 1000
	maxName    = 100
)

func (r *Release) check() error {
	if err := checkName(r.Name); err != nil {
		return err
	}
	switch n := len(r.Changes); {
	case n == 0:
		return fmt.Errorf("release %s: it changes nothing", r.Name)
	case n > maxChanges:
		return fmt.Errorf("release %s: %d changes: a release has at most %d", r.Name, n, maxChanges)
	}
	seen := make(map[string]bool, len(r.Changes))
	for _, c := range r.Changes {
		switch {
		case !tiers.ValidPath(c.Path) || c.Path == "/":
			return fmt.Errorf("release %s: %q: want a path like /config/limits", r.Name, c.Path)
		case tiers.AtOrBelow(c.Path, "/zookeeper"):
			return fmt.Errorf("release %s: %s: what is below /zookeeper is no configuration", r.Name,
				c.Path)
		case seen[c.Path]:
			return fmt.Errorf("release %s: %s is there twice", r.Name, c.Path)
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
		return fmt.Errorf("release %q: want a name of letters, digits, dots, dashes and underscores, "+
			"like sale-2", name)
	}
	return nil
}

var (
	// ErrNameTaken: another release of the cluster has the name.
	ErrNameTaken = errors.New("there was a release of this name already: choose another name")
	// ErrNothing: the values are as the release would make them.
	ErrNothing = errors.New("nothing changes")
)

// Difference is a value that is not as a release expects it.
type Difference struct {
	Path string
	Want int64 // the version that is expected
	// Is is the present version, with who made it and when, as far as the history of the path
	// tells.
	Is tiers.Revision
}

// ChangedError says that somebody has changed values since a release was made. Nothing was done.
type ChangedError struct {
	Name    string
	Changes []Difference
}

func (e *ChangedError) Error() string {
	var list []string
	for _, d := range e.Changes {
		text := d.Path
		if d.Is.Number != None {
			text += fmt.Sprintf(" is at version %d, not %d", d.Is.Number, d.Want)
		} else {
			text += " is gone"
		}
		for _, id := range d.Is.Who {
			text += ", by " + printable(id.ID)
		}
		if d.Is.Note != "" {
			text += fmt.Sprintf(" (%s)", printable(d.Is.Note))
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return fmt.Sprintf("release %s: values have changed since it was made, so nothing was done: %s",
		e.Name, strings.Join(list, "; "))
}

// printable makes a text of strangers one line that can't steer a terminal.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, text)
}
