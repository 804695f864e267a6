package revert

import (
	"fmt"
	"strconv"
	"strings"
)

// A release stores the note "release NAME: MESSAGE" in the history of each znode that it changes.
// The rollback of the release "sale" has this note, by which bindings recognize its deletions:
//
//	release sale-undone: rollback of sale
//
// Applications and commands of different releases must agree on this text.
const (
	// NotePrefix precedes the release's name in a note.
	NotePrefix = "release "
	// MaxName is the maximum length of a release's name.
	MaxName = 100

	nameSuffix    = "-undone"
	messagePrefix = "rollback of "
)

// Name returns the name of the nth rollback of a release, starting at 1.
func Name(release string, n int) string {
	suffix := nameSuffix
	if n > 1 {
		suffix = fmt.Sprintf("%s-%d", nameSuffix, n)
	}
	return release[:min(len(release), MaxName-len(suffix))] + suffix
}

// Message returns the message of a rollback of the given release. If the caller has replaced or
// extended the standard message, custom holds that text.
func Message(release, custom string) string {
	standard := messagePrefix + release
	switch {
	case custom == "":
		return standard
	case custom == standard, strings.HasPrefix(custom, standard+": "):
		return custom
	}
	return standard + ": " + custom
}

// IsRollback reports whether a history entry's note is that of a release's rollback. The name and
// the message must both match, because an ordinary release could have either by chance.
func IsRollback(note string) bool {
	title, message, _ := strings.Cut(note, ": ")
	message, _, _ = strings.Cut(message, ": ")
	release, ok := strings.CutPrefix(message, messagePrefix)
	n, err := strconv.Atoi(title[strings.LastIndexByte(title, '-')+1:])
	if err != nil {
		n = 1
	}
	return ok && title == NotePrefix+Name(release, n)
}
