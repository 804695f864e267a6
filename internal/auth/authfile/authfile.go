// Package authfile reads and reloads files of credentials. Its errors never contain a secret.
package authfile

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// Format describes a YAML file that maps the names of users to credentials of type C.
type Format[C comparable] struct {
	// Example is a valid line, for error messages.
	Example string
	// Parse returns the credentials of one entry. Its errors must not quote the file, not even the
	// name or a key: after a typo such as "bob:{token:SECRET, role: read}", any text can be a secret.
	// The caller adds the line number.
	Parse func(name string, value *document.Node) ([]C, error)
	// Claims, if not nil, returns the claims of a credential.
	Claims func(C) []Claim
}

// Claim associates a key, such as a token, with a value, such as its user. Entries conflict if
// their claims have the same Conflict and Key, but different values.
type Claim struct {
	// Conflict describes what two conflicting users have, as in "the same token".
	Conflict string
	// Key may be secret. A claim with an empty key never conflicts.
	Key   string
	Value any
}

// Follow loads a file of credentials, and reloads it when it changes. index converts the
// credentials, of which there may be none, to the form in which the caller looks them up.
//
// Any fault fails the first load. A reload always applies removals, so that a mistake in the same
// edit cannot keep a removed user's access:
//
//   - An entry with a mistake is left out, and so are all entries that conflict with each other.
//   - A file that other users can access only removes credentials. It adds and changes none.
//   - A file that is missing, unreadable or not a YAML mapping shows no removal. The previous
//     credentials stay, because locking out every client would end their registrations.
func Follow[C comparable, T any](
	path string, format Format[C], index func([]C) T, log *slog.Logger,
) (*reload.Value[T], error) {
	var current map[C]bool
	return reload.New([]string{path}, func() (none T, err error) {
		unsafeMode := CheckPrivate(path)
		src, err := os.ReadFile(path)
		if err != nil {
			return none, err
		}
		credentials, mistakes, err := format.parse(src)
		if err != nil {
			return none, fmt.Errorf("%s: %w", path, err)
		}

		var faults confparse.Errors
		faults.AddIf(len(mistakes) > 0, "%s: %w", path, mistakes)
		if unsafeMode != nil {
			faults.Add(unsafeMode)
			credentials = slices.DeleteFunc(credentials, func(c C) bool { return !current[c] })
		}
		current = make(map[C]bool, len(credentials))
		for _, c := range credentials {
			current[c] = true
		}

		if len(faults) > 0 {
			return index(credentials), reload.Partial{Err: faults}
		}
		if len(credentials) == 0 {
			log.Warn("the credentials file has no users, so it authenticates no client", "file", path)
		}
		return index(credentials), nil
	}, log)
}

// minTokenLength makes tokens infeasible to guess.
const minTokenLength = 16

// CheckPrivate fails if other users can read the file.
func CheckPrivate(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	// Group read access is allowed, because container secrets are often mounted that way. Windows
	// has no permission bits.
	if mode := info.Mode().Perm(); mode&0o027 != 0 && runtime.GOOS != "windows" {
		return fmt.Errorf("%s is accessible to other users (mode %04o): run chmod 600 %s",
			path, mode, path)
	}
	return nil
}

// Tokens returns the token in value, or those of a list, with which a token can be rotated without
// a gap.
func Tokens(value *document.Node) ([]string, error) {
	tokens, err := value.Texts()
	if err != nil || len(tokens) == 0 {
		return nil, errors.New("want a token or a list of tokens")
	}
	for _, token := range tokens {
		if err := checkToken(token); err != nil {
			return nil, err
		}
	}
	return tokens, nil
}

// checkToken rejects a token that is too short, or that cannot be sent in an HTTP header.
func checkToken(token string) error {
	if len(token) < minTokenLength || strings.ContainsFunc(token,
		func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("want a token of at least %d printable characters: generate one with \"strata key\"",
			minTokenLength)
	}
	return nil
}
