package server

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/internal/auth/authfile"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/confparse"
)

const wantAdminUsers = "want lines like alice: {role: change, token: SECRET}"

// readAdminUsers reads AdminConfig.UsersFile. Its errors contain no token. It also returns the users
// if the error is an authfile.Ignored.
func readAdminUsers(path string) ([]admin.User, error) {
	if err := authfile.CheckPrivate(path); err != nil {
		return nil, err
	}
	src, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	users, err := parseAdminUsers(src)
	if err != nil {
		return users, fmt.Errorf("%s: %w", path, err)
	}
	return users, nil
}

func parseAdminUsers(src []byte) ([]admin.User, error) {
	file, err := parser.ParseBytes(authfile.Normalize(src), 0)
	if err != nil {
		var at yaml.Error // do not return its message, which may quote a token
		if errors.As(err, &at) && at.GetToken() != nil {
			return nil, fmt.Errorf("line %d is not YAML: %s", at.GetToken().Position.Line,
				wantAdminUsers)
		}
		return nil, errors.New("the file is not valid YAML: " + wantAdminUsers)
	}

	var users []admin.User
	var ignored authfile.Ignored
	for _, doc := range file.Docs {
		entries, err := confparse.YAMLEntries(doc)
		if err != nil {
			return nil, errors.New(wantAdminUsers)
		}
		for _, e := range entries {
			u, err := adminUser(e.MappingValueNode)
			if e.Err != nil && err != nil {
				return nil, fmt.Errorf("line %d: %w", e.Line, e.Err)
			} else if e.Err != nil {
				ignored.Add(e.Line, e.Err)
				continue
			}
			if err == nil {
				err = checkDuplicate(users, &u)
			}
			if err != nil {
				return nil, fmt.Errorf("line %d: user %q: %w", e.Line, u.Name, err)
			}
			users = append(users, u)
		}
	}

	if len(users) == 0 {
		return nil, errors.Join(
			fmt.Errorf("the file has %w: %s", authfile.ErrNoUsers, wantAdminUsers), ignored.Err())
	}
	return users, ignored.Err()
}

// checkDuplicate rejects a user who shares a name, token or certificate with an earlier one.
func checkDuplicate(users []admin.User, u *admin.User) error {
	for _, o := range users {
		switch {
		case o.Name == u.Name:
			return errors.New("defined twice")
		case o.Token != "" && o.Token == u.Token:
			return fmt.Errorf("has the same token as user %s", o.Name)
		case o.Subject != "" && o.Subject == u.Subject:
			return fmt.Errorf("has the same certificate as user %s", o.Name)
		}
	}
	return nil
}

func adminUser(e *ast.MappingValueNode) (admin.User, error) {
	u := admin.User{Name: e.Key.GetToken().Value}
	fields, err := confparse.YAMLMapping(e.Value)
	if err != nil || len(fields) == 0 {
		return u, errors.New(wantAdminUsers)
	}

	for _, f := range fields {
		key := f.Key.GetToken().Value
		values, list, err := confparse.YAMLScalars(f.Value)
		if err != nil || list || values[0] == "" {
			return u, fmt.Errorf("setting %s: want one value", key)
		}
		switch key {
		case "role":
			roles := []admin.Role{admin.Reads, admin.Registers, admin.App, admin.BacksUp, admin.Changes}
			i := slices.IndexFunc(roles, func(r admin.Role) bool { return r.String() == values[0] })
			if i < 0 {
				return u, fmt.Errorf("unknown role %q: want read, register, app, backup or change",
					values[0])
			}
			u.Role = roles[i]
		case "token":
			u.Token = values[0]
			if err := authfile.CheckToken(u.Token); err != nil {
				return u, err
			}
		case "certificate":
			u.Subject = identity.NormalizeSubject(values[0])
		default:
			return u, fmt.Errorf("unknown key %q: want role, token or certificate", key)
		}
	}

	switch {
	case u.Role == 0:
		return u, errors.New("has no role: want read, register, app, backup or change")
	case u.Token == "" && u.Subject == "":
		return u, errors.New("has neither a token nor a certificate")
	}
	return u, nil
}
