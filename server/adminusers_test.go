package server

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

// readAdminUsers loads a users file with the given text, as a start does.
func readAdminUsers(t *testing.T, text string) ([]admin.User, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "users.yaml")
	write(t, path, text)
	users, err := followAdminUsers(path, slog.New(slog.DiscardHandler))
	if err != nil {
		return nil, errors.New(strings.ReplaceAll(err.Error(), path, "FILE"))
	}
	return users.Get(), nil
}

func TestInvalidAdminUsersAreRejectedWithoutLeakingTokens(t *testing.T) {
	for text, want := range map[string]string{
		"alice": "want lines", "alice: {": "line 1",
		"alice: secret-secret-secret":                      "line 1: want lines",
		"alice: {role: read}":                              "neither a token",
		"alice: {token: secret-secret-secret}":             "no role",
		"alice: {role: root, token: secret-secret-secret}": "unknown role",
		"alice: {role: read, token: secret}":               "16",
		"alice: {role: read, tokn: secret-secret-secret}":  "unknown key",
		"bob:{token:secret-secret-secret, role: change}":   "line 1",
		"secret-secret-secret:":                            "line 1",
		"secret-secret-secret: {role: read, certificate: CN=a}\n" +
			"b: {role: app, certificate: CN=a}": "line 1",
		"alice: {role: secret-secret-secret}":            "unknown role",
		"alice: {token:secret-secret-secret role: read}": "line 1",
		"alice: {role: read, secret-secret-secret: x}":   "unknown key",
		"alice: {role: read, token: secret-secret-secret}\n" +
			"bob: {role: read, token: secret-secret-secret}": "line 2",
		"a: {role: read, certificate: CN=a}\n" +
			"b: {role: app, certificate: CN=a}": "same certificate but different roles",
		"alice: {role: read, secret-secret-secret}":                  "no value",
		"alice: {role: read, role: change, certificate: CN=a}":       "repeated",
		"alice: {role: [read], certificate: CN=a}":                   "one value",
		"alice: {role: read, token: []}":                             "list of tokens",
		"alice: {role: read, token: [secret-secret-secret, secret]}": "16",
	} {
		if _, err := readAdminUsers(t, text); err == nil ||
			!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("readAdminUsers(%q) = %v, want an error with %q and no token",
				text, err, want)
		}
	}
	platform.SkipOnWindows(t, platform.NoFileModes)
	path := filepath.Join(t.TempDir(), "users.yaml")
	write(t, path, "alice: {role: read, token: secret-secret-secret}")
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := followAdminUsers(path, slog.New(slog.DiscardHandler)); err == nil ||
		!strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("followAdminUsers(world-readable file) = %v, want advice to run chmod 600", err)
	}
}

func FuzzAdminUsers(f *testing.F) {
	f.Add("alice: {role: read, token: secret-secret-secret}\n")
	f.Add("bob:\n  role: change\n  certificate: CN=bob,O=Example\n")
	f.Add("a: &x {role: backup}\nb: *x\n")
	f.Fuzz(func(t *testing.T, text string) {
		users, err := readAdminUsers(t, text)
		if err != nil || slices.Equal(users, []admin.User{{}}) {
			return
		}
		for _, u := range users {
			if u.Role == 0 || u.Token == "" && u.Subject == "" {
				t.Errorf("user = %+v, want a role and a credential", u)
			}
		}
	})
}

func TestRemovingLastAdminUserKeepsListenerClosed(t *testing.T) {
	path := filepath.Join(t.TempDir(), "users")
	write(t, path, "alice: {role: change, token: token-of-16-letters}")
	files, err := loadAdminAuth(&Config{Admin: AdminConfig{UsersFile: path}},
		slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	write(t, path, "")
	err = files.reload()
	if users := files.users.Get(); err != nil || len(users) != 1 || users[0].Token != "" {
		t.Errorf("users = %v, %v, want one without credentials", users, err)
	}
}

func TestReloadRemovesAdminUserDespiteMistakes(t *testing.T) {
	const kept = "kept: {role: &r read, token: !!str 1234567890123456}\n"
	for name, faulty := range map[string]string{
		"unknown role":    "a: {role: admin, token: token-of-16-letters}",
		"unsupported tag": "a: {role: *r, certificate: !ENV SUBJECT}",
		"repeated key":    "a: {role: read, role: change, token: token-of-16-letters}",
		"repeated name":   "a: {role: read, certificate: CN=a}\na: {role: read, certificate: CN=b}",
		"shared token": "a: {role: change, token: token-of-16-letters}\n" +
			"b: {role: read, token: [another-token-of-b, token-of-16-letters]}",
		"certificate with two roles": "a: {role: change, certificate: CN=a}\n" +
			"b: {role: read, certificate: cn=a}",
	} {
		path := filepath.Join(t.TempDir(), "users.yaml")
		write(t, path, kept+"removed: {role: change, token: token-of-the-removed}\n")
		users, err := followAdminUsers(path, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}

		write(t, path, kept+faulty)
		if err := users.Reload(); err != nil {
			t.Errorf("%s: Reload = %v, want nil", name, err)
		}
		want := []admin.User{{Name: "kept", Role: admin.Reads, Token: "1234567890123456"}}
		if got := users.Get(); !slices.Equal(got, want) {
			t.Errorf("%s: users = %+v, want %+v", name, got, want)
		}
		if err := users.ReloadErr(); !strings.Contains(fmt.Sprint(err), "line 2") {
			t.Errorf("%s: ReloadErr = %v, want an error for line 2", name, err)
		}
	}
}

func TestTokensMayShareIdentityAndRole(t *testing.T) {
	got, err := readAdminUsers(t,
		"web: {role: app, certificate: CN=web, token: [the-first-token-of-web, the-second-token-of-web]}\n"+
			"next: {role: app, certificate: CN=web, token: the-third-token-of-web}\n")
	want := []admin.User{
		{Name: "web", Role: admin.App, Subject: "CN=web", Token: "the-first-token-of-web"},
		{Name: "web", Role: admin.App, Subject: "CN=web", Token: "the-second-token-of-web"},
		{Name: "next", Role: admin.App, Subject: "CN=web", Token: "the-third-token-of-web"},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("users = %+v, %v, want %+v", got, err, want)
	}
}
