package main

import "testing"

func TestCreatePermissionIsEnoughForLocksAndValues(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --agent web --agent batch --agent guest", 0, "")
	m := startMember(t, "one", t.TempDir(), "--key-file", "one/strata.key",
		"--member-tls-cert", "one/cert.pem")
	t.Setenv("STRATA_MEMBERS", m.addrs["members"])
	t.Setenv("STRATA_MEMBER_TLS_CERT", "web/cert.pem")
	const batch, guest = " --member-tls-cert batch/cert.pem", " --member-tls-cert guest/cert.pem"
	expectCommand(t, "set /apps 0", 0, "")
	expectCommand(t, "acl set /apps x509:CN=web:c x509:CN=batch:c x509:CN=guest:r", 0, "")

	expectCommand(t, "lock /apps/locks/nightly --no-wait -- "+noOpCommand(), 0, "")
	expectCommand(t, "lock /apps/locks/nightly --no-wait"+batch+" -- "+noOpCommand(), 0, "")
	code, _, _ := runWithStdin("", "lock", "/apps/locks/nightly", "--no-wait",
		"--member-tls-cert", "guest/cert.pem", "--", noOpCommand())
	if code == 0 {
		t.Error("a client with only read permission acquired the lock")
	}

	expectCommand(t, "set /apps/data/key 1", 0, "")
	expectCommand(t, "set /apps/data/key 2", 0, "")
	expectCommand(t, "get /apps/data/key"+guest, 0, "2")
	for _, line := range []string{"get /apps/data/key" + batch, "rm /apps/data/key" + batch,
		"set /apps/data/key 3" + guest, "set /apps/data/other 1" + guest} {
		expectCommand(t, line, 1, "permission denied")
	}
}
