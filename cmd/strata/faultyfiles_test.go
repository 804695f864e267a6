package main

import (
	"context"
	"crypto/x509"
	"io"
	"os"
	"strings"
	"testing"
	"time"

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
