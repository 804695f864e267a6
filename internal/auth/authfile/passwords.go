package authfile

import (
	"errors"
	"log/slog"
	"strings"

	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/sys/reload"
)

type login struct{ user, password string }

// FollowPasswords follows a file of "USER: PASSWORD" lines, as [Follow] does. The value maps users
// to their passwords.
func FollowPasswords(path string, log *slog.Logger) (*reload.Value[map[string]string], error) {
	format := Format[login]{Example: "USER: PASSWORD", Parse: parseLogin}
	return Follow(path, format, func(logins []login) map[string]string {
		passwords := make(map[string]string, len(logins))
		for _, l := range logins {
			passwords[l.user] = l.password
		}
		return passwords
	}, log)
}

func parseLogin(user string, value *document.Node) ([]login, error) {
	password := value.Text
	switch {
	case !value.IsScalar():
		return nil, errors.New("want one password")
	case password == "":
		return nil, errors.New("the user has no password")
	case user == "" || strings.ContainsAny(user, "/@"):
		return nil, errors.New("a user name must not be empty or contain a slash or an at sign")
	case strings.TrimSpace(user) != user || strings.Contains(user, "\ufeff"):
		return nil, errors.New("the user name has a space at one end, or an invisible byte order mark: retype it")
	case strings.ContainsAny(user+password, "\x00\ufffd"): // the parser replaces invalid bytes
		return nil, errors.New("the entry is not valid UTF-8: save the file as UTF-8")
	}
	return []login{{user, password}}, nil
}
