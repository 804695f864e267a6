package main

import (
	"bytes"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/strata-coord/strata/coord"
)

// TestCACommandIssuesCertificatesThatServeAccepts also checks that serve reports invalid
// certificate files before it starts.
func TestCACommandIssuesCertificatesThatServeAccepts(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "tls")
	ca := func(want string, args ...string) {
		t.Helper()
		var out, errs bytes.Buffer
		code := run(append([]string{"ca", "--dir", dir}, args...), &out, &errs)
		if all := out.String() + errs.String(); !strings.Contains(all, want) ||
			(code == 0) != (errs.Len() == 0) {
			t.Errorf("ca %v: exit %d, %s, want %q", args, code, all, want)
		}
	}
	ca("no CA in "+dir, "--renew")
	ca("--key-file one/strata.key --member-tls-cert one/cert.pem", "--member",
		"one=10.0.0.1,one.example.org", "--agent", "web")
	ca("kept "+filepath.Join(dir, "one"), "--member", "one=one.example.org,10.0.0.1", "--member", "two")
	ca("renewed "+filepath.Join(dir, "web"), "--renew")
	ca("already present", "--agent", "one")
	for _, host := range []string{"10.0.0.1:7400", "[::1]", "", "a b"} {
		ca("without ports", "--member", "three="+host)
	}
	ca("member three at ::1", "--member", "three=::1")
	ca("given twice", "--member", "four", "--agent", "four")
	ca("no certificates requested")
	ca("--years 0", "--agent", "x", "--years", "0")
	other := filepath.Join(t.TempDir(), "key")
	write(t, other, coord.NewKey())
	ca("a different cluster key", "--agent", "x", "--key-file", other)
	ca("nowhere: "+syscall.ENOENT.Error(), "--agent", "x", "--key-file", "nowhere")

	file := func(name string) string { return filepath.Join(dir, name) }
	for _, c := range []struct{ cert, key, ca, want string }{
		{"one/cert.pem", "one/key.pem", "one/ca.pem", ""},
		{"one/cert.pem", "two/key.pem", "one/ca.pem", file("two/key.pem")},
		{"web/cert.pem", "web/key.pem", "web/ca.pem",
			file("web/cert.pem") + " is an agent certificate"},
		{"one/cert.pem", "one/key.pem", "none", file("none")},
	} {
		code, _, stderr := runCheck(t, "", "--member-tls-cert", file(c.cert), "--member-tls-key",
			file(c.key), "--member-tls-ca", file(c.ca))
		if (code == 0) != (c.want == "") || !strings.Contains(stderr, c.want) ||
			code != 0 && !strings.Contains(stderr, "--member-tls-cert") {
			t.Errorf("serve --check with %+v: exit %d, %s", c, code, stderr)
		}
	}
	// The key and the CA default to files in the certificate's directory.
	code, stdout, stderr := runCheck(t, "", "--member-tls-cert", file("one/cert.pem"), "--bind",
		"10.0.0.1:7400", "--key-file", file("one/strata.key"))
	if code != 0 || !strings.Contains(strings.ReplaceAll(stdout, `\\`, `\`), file("one/ca.pem")) {
		t.Errorf("serve --check: exit %d, %s, %s, want 0 with the default CA path",
			code, stdout, stderr)
	}
	code, _, stderr = runCheck(t, "", "--member-tls-optional")
	if code != 1 || !strings.Contains(stderr, "need --member-tls-cert") {
		t.Errorf("--member-tls-optional without a certificate: exit %d, %s, want 1", code, stderr)
	}
}
