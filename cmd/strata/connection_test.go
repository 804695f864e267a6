package main

import (
	"net"
	"net/http"
	"testing"
)

func TestAdminCommandsFailOverAmongMembers(t *testing.T) {
	live := secureTree(t).addrs["members"]
	hung, err := net.Listen("tcp", "127.0.0.1:0") // never accepts
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	list := hung.Addr().String() + "," + live
	t.Setenv("STRATA_MEMBERS", list)
	expectCommand(t, "backup b.strata", 0, "")
	hung.Close()
	for _, command := range []string{"status", "members", "routes", "upgrade", "limit list", "locks",
		"restore b.strata --yes", "ls /", "backup stale.strata --stale --members " + live} {
		expectCommand(t, command, 0, "")
	}
	expectCommand(t, "limit --identity x509:cn=web --rate 10", 0, "x509:CN=web")
	expectCommand(t, "backup web.strata --tls-dir web", 1, `no user has the certificate "CN=web"`)
	expectCommand(t, "status --alive --members "+list, 1, "acts on one member")
	expectCommand(t, "leave --yes --members "+list, 1, "acts on one member")
	expectCommand(t, "backup c.strata --stale --members "+list, 1, "acts on one member")

	t.Setenv("STRATA_TLS_DIR", "")
	expectCommand(t, "status --members "+list, 0, "") // with the local admin token
}

func TestEmptyUsersFilesAllowStartAndAdmitNoClient(t *testing.T) {
	t.Chdir(t.TempDir())
	write(t, "users", "")
	m := startMember(t, "one", t.TempDir(), "--admin-users", "users", "--sasl-users", "users",
		"--zk-listen", "127.0.0.1:0")
	url := "http://" + m.addrs["admin"] + "/v1/status"
	if got, _ := httpStatus(t, http.DefaultClient, "GET", url, "", ""); got != http.StatusUnauthorized {
		t.Errorf("GET /v1/status without a credential = %d, want 401", got)
	}
	expectCommand(t, "status --admin "+m.addrs["admin"], 0, "") // with the local admin token
}

func TestLoginFileMayHaveBlankLines(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("STRATA_MEMBERS", startMember(t, "one", t.TempDir()).addrs["members"])
	write(t, "login", "bob:secret")
	expectCommand(t, "set /private 1 --login login", 0, "")
	for text, code := range map[string]int{
		"bob:secret\n\n": 0, "\r\nbob:secret\r\n \r\n": 0, "bob:secret \n": 1, "bob:secret\n\nal:x\n": 1,
	} {
		write(t, "login", text)
		expectCommand(t, "get /private --login login", code, "")
	}
}

func TestEncryptedKeyIsNamedAsTheCause(t *testing.T) {
	secureTree(t)
	for _, key := range []string{
		"-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n",
		"-----BEGIN EC PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nAAAA\n-----END EC PRIVATE KEY-----\n",
	} {
		write(t, "admin/key.pem", key)
		write(t, "ca/key.pem", key)
		for _, command := range []string{"ls /", "status", "agent --check", "ca --dir . --renew"} {
			expectCommand(t, command, 1, "the private key is encrypted")
		}
	}
}
