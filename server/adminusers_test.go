package server

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/auth/authfile"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

func TestInvalidAdminUsersAreRejectedWithoutLeakingTokens(t *testing.T) {
	for text, want := range map[string]string{
		"": "no users", "alice": "want lines", "alice: {": "line 1",
		"alice: secret-secret-secret":                      "alice",
		"alice: {role: read}":                              "neither a token",
		"alice: {token: secret-secret-secret}":             "no role",
		"alice: {role: root, token: secret-secret-secret}": `"root"`,
		"alice: {role: read, token: secret}":               "16",
		"alice: {role: read, tokn: secret-secret-secret}":  `"tokn"`,
		"alice: {role: read, token: secret-secret-secret}\n" +
			"bob: {role: read, token: secret-secret-secret}": "line 2",
		"a: {role: read, certificate: CN=a}\n" +
			"b: {role: read, certificate: CN=a}": "same certificate as user a",
	} {
		if _, err := parseAdminUsers([]byte(text)); err == nil ||
			!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("parseAdminUsers(%q) = %v, want an error with %q and no token",
				text, err, want)
		}
	}
	platform.SkipOnWindows(t, platform.NoFileModes)
	path := filepath.Join(t.TempDir(), "users.yaml")
	write(t, path, "alice: {role: read, token: secret-secret-secret}")
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := readAdminUsers(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("readAdminUsers(world-readable file) = %v, want advice to run chmod 600", err)
	}
}

func FuzzAdminUsers(f *testing.F) {
	f.Add("alice: {role: read, token: secret-secret-secret}\n")
	f.Add("bob:\n  role: change\n  certificate: CN=bob,O=Example\n")
	f.Add("a: &x {role: backup}\nb: *x\n")
	f.Fuzz(func(t *testing.T, text string) {
		users, err := parseAdminUsers([]byte(text))
		for _, u := range users {
			if err != nil || u.Role == 0 || u.Token == "" && u.Subject == "" {
				t.Errorf("parseAdminUsers() = %+v, %v, want a user with a role and a credential, and no error",
					u, err)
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

func TestAdminUserWithUnsupportedTagIsReportedAndLeftOut(t *testing.T) {
	users, err := parseAdminUsers([]byte("a: {role: &r read, token: !!str 1234567890123456}\n" +
		"b: {role: *r, certificate: !ENV SUBJECT}\n"))
	if len(users) != 1 || users[0].Token != "1234567890123456" {
		t.Errorf("users = %+v, want only a, with its token", users)
	}
	var ignored authfile.Ignored
	if !errors.As(err, &ignored) || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("error = %v, want an Ignored for line 2", err)
	}
}
