// Package authfile reads and reloads files of credentials. Its errors never contain a secret.
package authfile

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"strings"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/parser"

	"github.com/strata-coord/strata/internal/confparse"
	"github.com/strata-coord/strata/internal/sys/reload"
)

var ErrNoUsers = errors.New("no users")

// Ignored describes the entries of a credentials file that were left out, because they cannot be
// read as their author intended. As an error, it accompanies the file's other entries, which are
// valid. See [Loader].
type Ignored []string

func (e Ignored) Error() string { return strings.Join(e, "; ") }

// Add records the cause for ignoring an entry.
func (e *Ignored) Add(line int, cause error) {
	*e = append(*e, fmt.Sprintf("line %d: %v", line, cause))
}

// Err returns e, or nil if e is empty.
func (e Ignored) Err() error {
	if len(e) == 0 {
		return nil
	}
	return e
}

// Loader returns a function that loads the credentials file at path. Its calls must not be
// concurrent.
//
// The first load fails if read returns an [Ignored]. A reload logs it and applies the file's other
// entries, because keeping the previous contents would also keep the users that were removed.
func Loader[T any](path string, read func(string) (T, error), log *slog.Logger) func() (T, error) {
	first := true
	return func() (T, error) {
		strict := first
		first = false

		users, err := read(path)
		ignored, ok := errors.AsType[Ignored](err)
		switch {
		case !ok:
			return users, err
		case strict:
			return users, fmt.Errorf("%s: %w", path, ignored)
		}

		for _, problem := range ignored {
			log.Warn("an entry of the credentials file is ignored, so it authenticates no client: fix it, or the next start will fail",
				"file", path, "problem", problem)
		}
		if errors.Is(err, ErrNoUsers) {
			return users, err
		}
		return users, nil
	}
}

// Normalize removes a byte-order mark from a credentials file, and converts UTF-16 with such a mark
// to UTF-8. It leaves other files to the parser.
func Normalize(src []byte) []byte {
	if text, err := confparse.NormalizeText(src); err == nil {
		return text
	}
	return src
}

// Follow loads a credentials file, and reloads it when it changes. A file without users yields the
// value none, so that removing the last user revokes that user.
func Follow[T any](
	path string, read func(string) (T, error), none T, log *slog.Logger,
) (*reload.Value[T], error) {
	load := Loader(path, read, log)
	return reload.New([]string{path}, func() (T, error) {
		users, err := load()
		if errors.Is(err, ErrNoUsers) {
			log.Warn("the credentials file has no users, so it authenticates no client", "file", path)
			return none, nil
		}
		return users, err
	}, log)
}

// ReadUsers reads a YAML file with lines of the form "USER: PASSWORD". Its errors never contain a
// password. It also returns the users if the error is an [Ignored].
func ReadUsers(path string) (map[string]string, error) {
	src, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	file, err := parser.ParseBytes(Normalize(src), 0)
	if err != nil {
		var at yaml.Error // use only its position, because its text may quote a password
		if errors.As(err, &at) && at.GetToken() != nil {
			return nil, fmt.Errorf("%s:%d: invalid YAML: want lines of USER: PASSWORD", path,
				at.GetToken().Position.Line)
		}
		return nil, fmt.Errorf("%s: invalid YAML: want lines of USER: PASSWORD", path)
	}

	users := make(map[string]string)
	var ignored Ignored
	for _, doc := range file.Docs {
		entries, err := confparse.YAMLEntries(doc)
		if err != nil {
			return nil, fmt.Errorf("%s: want lines of USER: PASSWORD", path)
		}
		for _, e := range entries {
			if e.Err != nil {
				ignored.Add(e.Line, e.Err)
				continue
			}
			user := e.Key.GetToken().Value
			at := fmt.Sprintf("%s:%d: user %q", path, e.Line, user)
			password, list, err := confparse.YAMLScalars(e.Value)
			_, twice := users[user]
			switch {
			case err != nil || list:
				return nil, fmt.Errorf("%s: want one password", at)
			case password[0] == "":
				return nil, fmt.Errorf("%s has no password", at)
			case twice:
				return nil, fmt.Errorf("%s is listed twice", at)
			case user == "" || strings.ContainsAny(user, "/@"):
				return nil, fmt.Errorf("%s: a name must not be empty or contain a slash or an at sign", at)
			case strings.ContainsAny(user+password[0], "\x00\ufffd"): // the parser replaces invalid bytes
				ignored.Add(e.Line, errors.New("the entry is not valid UTF-8: save the file as UTF-8"))
				continue
			}
			users[user] = password[0]
		}
	}

	if len(users) == 0 {
		return nil, errors.Join(
			fmt.Errorf("%s has %w: want lines of USER: PASSWORD", path, ErrNoUsers), ignored.Err())
	}
	return users, ignored.Err()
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

// CheckToken rejects a token that is too short, or that cannot be sent in an HTTP header.
func CheckToken(token string) error {
	if len(token) < minTokenLength || strings.ContainsFunc(token,
		func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("want a token of at least %d printable characters: generate one with \"strata key\"",
			minTokenLength)
	}
	return nil
}
