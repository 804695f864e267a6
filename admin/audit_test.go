package admin

import (
	"strings"
	"testing"
)

func TestAuditOfBackupsAndFailedLogins(t *testing.T) {
	h, log := guardedHandler(t, &Access{Users: func() []User {
		return []User{
			{Name: "nightly", Role: BacksUp, Token: "secret-1"},
			{Name: "viewer", Role: Reads, Token: "secret-2"},
		}
	}})
	expect := func(from, token, want string) {
		t.Helper()
		log.Reset()
		asked{method: "GET", path: "/v1/backup", from: from, to: here, secure: true,
			header: map[string]string{"Authorization": "Bearer " + token}}.status(t, h)
		got := log.String()
		if !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, token) {
			t.Errorf("log = %q, want %q without the token", got, want)
		}
	}
	expect(here, "secret-1", "who=nightly from=127.0.0.1:5555 bytes=8 complete=true")
	expect(here, "secret-2", `permission denied" who=viewer`)
	for range maxDenialsPerHost {
		expect(other, "secret-3", `authentication failed" who="" from=`+other)
	}
	expect(other, "secret-3", "")
	expect(here, "secret-3", "suppressed=1")
}

func TestDeniedChangeIsAuditedAsWarning(t *testing.T) {
	h, log := guardedHandler(t, &Access{Users: func() []User {
		return []User{{Name: "viewer", Role: Reads, Token: "secret"}}
	}})
	asked{method: "DELETE", path: "/v1/services/api/a", from: here, to: here,
		header: map[string]string{"Authorization": "Bearer secret"}}.status(t, h)
	const want = `level=WARN msg="audit: permission denied" who=viewer`
	if !strings.Contains(log.String(), want) {
		t.Errorf("log = %q, want %q", log, want)
	}
}
