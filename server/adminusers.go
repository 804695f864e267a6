package server

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/auth/authfile"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/sys/reload"
)

const exampleAdminUser = "alice: {role: change, token: SECRET}"

// followAdminUsers follows AdminConfig.UsersFile. A user with several tokens has one element for
// each. Users may share a certificate, and thus an ACL identity, if they have the same role.
func followAdminUsers(path string, log *slog.Logger) (*reload.Value[[]admin.User], error) {
	format := authfile.Format[admin.User]{
		Example: exampleAdminUser,
		Parse:   parseAdminUser,
		Claims: func(u admin.User) []authfile.Claim {
			return []authfile.Claim{
				{Conflict: "the same token", Key: u.Token, Value: u.Name},
				{Conflict: "the same certificate but different roles", Key: u.Subject, Value: u.Role},
			}
		},
	}
	return authfile.Follow(path, format, func(users []admin.User) []admin.User {
		if len(users) == 0 {
			// An empty list would give local clients access without authentication.
			return []admin.User{{}}
		}
		return users
	}, log)
}

// parseAdminUser returns one user for each token of an entry, or one without a token.
func parseAdminUser(name string, value *document.Node) (users []admin.User, err error) {
	if len(value.Keys) == 0 {
		return nil, errors.New("want lines like " + exampleAdminUser)
	}

	u, tokens := admin.User{Name: name}, []string{""}
	for i, key := range value.Keys {
		field := value.Items[i]
		switch {
		case field.IsScalar() && field.Text == "":
			return nil, errors.New("a key has no value: want role, token or certificate, each with a colon, a space and a value")
		case key == "token":
			if tokens, err = authfile.Tokens(field); err != nil {
				return nil, err
			}
		case key != "role" && key != "certificate":
			return nil, errors.New("unknown key: want role, token or certificate")
		case !field.IsScalar():
			return nil, fmt.Errorf("setting %s: want one value", key)
		case key == "role":
			if u.Role, err = parseRole(field.Text); err != nil {
				return nil, err
			}
		default:
			u.Subject = identity.NormalizeSubject(field.Text)
		}
	}

	switch {
	case u.Role == 0:
		return nil, errors.New("the user has no role: want read, register, app, write, backup or change")
	case value.Get("token") == nil && u.Subject == "":
		return nil, errors.New("the user has neither a token nor a certificate")
	}
	for _, token := range tokens {
		u.Token = token
		users = append(users, u)
	}
	return users, nil
}

func parseRole(name string) (admin.Role, error) {
	roles := []admin.Role{
		admin.Reads, admin.Registers, admin.App, admin.Writer, admin.BacksUp, admin.Changes,
	}
	i := slices.IndexFunc(roles, func(r admin.Role) bool { return r.String() == name })
	if i < 0 {
		return 0, errors.New("unknown role: want read, register, app, write, backup or change")
	}
	return roles[i], nil
}
