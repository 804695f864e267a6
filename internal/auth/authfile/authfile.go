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

// Follow loads a credentials file, and reloads it when it changes. A file without users yields the
// value none, so that removing the last user revokes that user.
func Follow[T any](
	path string, read func(string) (T, error), none T, log *slog.Logger,
) (*reload.Value[T], error) {
	return reload.New([]string{path}, func() (T, error) {
		users, err := read(path)
		if errors.Is(err, ErrNoUsers) {
			log.Warn("the credentials file has no users, so it authenticates no client", "file", path)
			return none, nil
		}
		return users, err
	}, log)
}

// ReadUsers reads a YAML file with lines of the form "USER: PASSWORD". Its errors never contain a
// password.
func ReadUsers(path string) (map[string]string, error) {
	src, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	file, err := parser.ParseBytes(src, 0)
	if err != nil {
		var at yaml.Error // use only its position, because its text may quote a password
		if errors.As(err, &at) && at.GetToken() != nil {
			return nil, fmt.Errorf("%s:%d: invalid YAML: want lines of USER: PASSWORD", path,
				at.GetToken().Position.Line)
		}
		return nil, fmt.Errorf("%s: invalid YAML: want lines of USER: PASSWORD", path)
	}
	users := make(map[string]string)
	for _, doc := range file.Docs {
		entries, err := confparse.YAMLMapping(doc.Body)
		if err != nil {
			return nil, fmt.Errorf("%s: want lines of USER: PASSWORD", path)
		}
		for _, e := range entries {
			user := e.Key.GetToken().Value
			at := fmt.Sprintf("%s:%d: user %q", path, e.Key.GetToken().Position.Line, user)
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
			}
			users[user] = password[0]
		}
	}
	if len(users) == 0 {
		return nil, fmt.Errorf("%s has %w: want lines of USER: PASSWORD", path, ErrNoUsers)
	}
	return users, nil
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
