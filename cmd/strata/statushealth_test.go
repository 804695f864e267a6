package main

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/admin"
)

func TestStatusReportsCertificatesAndDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	code, _, stderr := runStrata("ca", "--dir", dir, "--member", "one", "--agent", "web")
	if code != 0 {
		t.Fatal(stderr)
	}
	ca := newAuthority(t) // its certificates expire in an hour
	ca.sign(t, "server")
	listeners := []string{
		"--admin-tls-cert", ca.path("server.pem"), "--admin-tls-key", ca.path("server.key"),
		"--zk-tls-listen", "127.0.0.1:0", "--tls-ca", ca.path("ca.pem"),
		"--tls-cert", ca.path("server.pem"), "--tls-key", ca.path("server.key"),
	}
	m := startMember(t, "one", t.TempDir(), append(listeners,
		"--key-file", filepath.Join(dir, "one/strata.key"),
		"--member-tls-cert", filepath.Join(dir, "one/cert.pem"))...)
	agent, stop := startAgent(t, append(listeners, "--members", m.addrs["members"],
		"--member-tls-cert", filepath.Join(dir, "web/cert.pem"))...)
	defer stop()

	for role, addr := range map[string]string{"member": m.addrs["admin"], "agent": agent["admin"]} {
		_, stdout, stderr := runStrata("status", "--admin", addr, "-o", "json")
		var response struct{ Status admin.Status }
		if err := json.Unmarshal([]byte(stdout), &response); err != nil {
			t.Fatal(err, stderr)
		}
		var uses []string
		for _, c := range response.Status.Certificates {
			uses = append(uses, c.Use)
		}
		want := []string{role, "member_ca", "client", "client_ca", "admin"}
		warnings := slices.DeleteFunc(response.Status.Warnings, func(w string) bool {
			return strings.HasPrefix(w, "the disk of member one is slow") // on a busy machine
		})
		if !slices.Equal(uses, want) || len(warnings) != 3 {
			t.Errorf("%s: certificates %q with warnings %q, want %q with 3 warnings", role, uses,
				warnings, want)
		}
		_, text, _ := runStrata("status", "--admin", addr)
		for line, want := range map[string]bool{
			"warning   the client CA certificate expires at ": true, role + " certificate\n": true,
			"quorum    1 of 1 voters available, tolerates 0 more": role == "member",
			"; fsync ": role == "member",
		} {
			if strings.Contains(text, line) != want {
				t.Errorf("%s: contains %q = %v, want %v:\n%s", role, line, !want, want, text)
			}
		}
	}
}
