package main

import (
	"context"
	"crypto/x509"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/certtest"
)

func TestFaultyFileFailsStartAndCheck(t *testing.T) {
	t.Parallel()
	dir, ca := t.TempDir(), certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true})
	for name, usages := range map[string][]x509.ExtKeyUsage{
		"one": nil, "client": {x509.ExtKeyUsageClientAuth},
	} {
		certtest.Write(t, dir+"/"+name+"/ca.pem", certtest.PEM(ca))
		certtest.Issue(t, ca, certtest.Spec{
			Name: name, DNSNames: []string{certs.MemberName}, Usages: usages,
		}).Install(t, dir+"/"+name)
	}
	const token = "token-of-16-letters"
	for name, text := range map[string]string{
		"faulty.pem": string(certtest.PEM(ca)) + "<!DOCTYPE html>\n<title>Not Found</title>\n",
		"users":      "web: " + token + "\ndb: !ENV TOKEN\n",
		"admins":     "a: {role: read, token: " + token + "}\nb: {role: read, certificate: !ENV CN}\n",
	} {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	const (
		member = "serve --bind 127.0.0.1:0 --data-dir DIR/data "
		agent  = "agent --members 127.0.0.1:1 "
		cert   = "--member-tls-cert DIR/one/cert.pem "
	)
	for line, want := range map[string]string{
		member + "--sasl-users DIR/users":                "line 2: the YAML tag",
		member + "--admin-users DIR/admins":              "line 2: the YAML tag",
		member + cert + "--agent-tokens DIR/users":       "line 2: the YAML tag",
		member + cert + "--member-tls-ca DIR/faulty.pem": "is a web page",
		member + "--member-tls-cert DIR/client/cert.pem": "lacks the extended key usage serverAuth",
		agent + cert + "--member-tls-ca DIR/faulty.pem":  "is a web page",

		member + "--admin-tls-cert DIR/one/cert.pem --admin-tls-key DIR/one/key.pem " +
			"--super-user x509:CN=admin --admin-tls-ca DIR/faulty.pem": "is a web page",
	} {
		for _, check := range []string{"", " --check"} {
			args := splitCommand(strings.ReplaceAll(line, "DIR", dir) + check)
			args = append(args, "--zk-listen=127.0.0.1:0", "--admin-listen=127.0.0.1:0")
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // stops a wrong start
			var stderr strings.Builder
			code := execute(ctx, newRoot(), args, io.Discard, &stderr)
			cancel()
			if code != 1 || !strings.Contains(stderr.String(), want) {
				t.Errorf("%s%s: exit %d, %q, want 1 and %q", line, check, code, &stderr, want)
			}
		}
	}
}

func TestCommandReadsCredentialsSavedAsUTF16(t *testing.T) {
	t.Chdir(t.TempDir())
	expectCommand(t, "ca --dir . --member one=127.0.0.1 --agent web", 0, "")
	const token = "token-of-the-user-alice"
	write(t, "token", token+"\n")
	write(t, "users", "alice: {role: change, token: "+token+"}\n")
	write(t, "login", "alice:secret\n")
	for _, pattern := range []string{"token", "users", "login", "one/*", "web/*"} {
		files, _ := filepath.Glob(pattern) // the pattern is valid
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err == nil {
				text, err = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes(text)
			}
			if err != nil {
				t.Fatal(err)
			}
			write(t, file, string(text))
		}
	}

	m := startMember(t, "one", t.TempDir(), splitCommand(`--tls-dir one --admin-users users
		--admin-tls-cert one/cert.pem --admin-tls-key one/key.pem --admin-tls-ca one/ca.pem`)...)
	expectCommand(t, "ls / --tls-dir web --login login --members "+m.addrs["members"], 0, "")
	expectCommand(t, "status --tls-dir web --admin-token-file token --admin https://"+m.addrs["admin"], 0, "")
}
