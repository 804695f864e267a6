package admin

import (
	"strings"
	"testing"
)

func TestBackupsAndFailedLoginsAreAuditedWithoutTokens(t *testing.T) {
	h, log := guardedHandler(t, &Access{Users: func() []User {
		return []User{
			{Name: "nightly", Role: BacksUp, Token: "secret-1"},
			{Name: "viewer", Role: Reads, Token: "secret-2"},
		}
	}})
	expect := func(from, token, want string) {
		t.Helper()
		log.Reset()
		testRequest{method: "GET", path: "/v1/backup", from: from, to: loopbackIP, secure: true,
			header: map[string]string{"Authorization": "Bearer " + token}}.status(t, h)
		got := log.String()
		if !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, token) {
			t.Errorf("log = %q, want %q without the token", got, want)
		}
	}
	expect(loopbackIP, "secret-1", "who=nightly from=127.0.0.1:5555 bytes=8 complete=true")
	expect(loopbackIP, "secret-2", `permission denied" who=viewer`)
	for range maxDenialsPerHost {
		expect(remoteIP, "secret-3", `authentication failed" who="" from=`+remoteIP)
	}
	expect(remoteIP, "secret-3", "")
	expect(loopbackIP, "secret-3", "suppressed=1")
}

func TestDeniedChangeIsAuditedAsWarning(t *testing.T) {
	h, log := guardedHandler(t, &Access{Users: func() []User {
		return []User{{Name: "viewer", Role: Reads, Token: "secret"}}
	}})
	testRequest{method: "DELETE", path: "/v1/services/api/a", from: loopbackIP, to: loopbackIP,
		header: map[string]string{"Authorization": "Bearer secret"}}.status(t, h)
	const want = `level=WARN msg="audit: permission denied" who=viewer`
	if !strings.Contains(log.String(), want) {
		t.Errorf("log = %q, want %q", log, want)
	}
}
