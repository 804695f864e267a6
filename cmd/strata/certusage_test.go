package main

import (
	"crypto/x509"
	"testing"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/certtest"
)

func TestCheckFlagRefusesCertificateWithoutNeededUsage(t *testing.T) {
	dir, ca := t.TempDir(), certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true})
	certtest.Write(t, dir+"/ca.pem", certtest.PEM(ca))
	member := []string{"serve", "--check", "--member-tls-cert", dir + "/cert.pem"}
	agent := []string{"agent", "--check", "--member-tls-cert", dir + "/cert.pem"}
	relay := append([]string{"agent", "--listen", "127.0.0.1:7500"}, agent[1:]...)
	onlyClient := []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	onlyServer := []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	for _, tc := range []struct {
		args    []string
		usages  []x509.ExtKeyUsage
		missing string
	}{
		{member, nil, ""}, {member, onlyClient, "serverAuth"}, {member, onlyServer, "clientAuth"},
		{agent, onlyClient, ""}, {agent, onlyServer, "clientAuth"},
		{relay, nil, ""}, {relay, onlyClient, "serverAuth"},
	} {
		certtest.Issue(t, ca, certtest.Spec{
			Name: "one", DNSNames: []string{certs.MemberName, "one.example.org"}, Usages: tc.usages,
		}).Install(t, dir)
		if tc.missing != "" {
			expectFailure(t, []string{"--member-tls-cert", tc.missing}, tc.args...)
		} else if code, _, stderr := runStrata(tc.args...); code != 0 {
			t.Errorf("%v with usages %v: exit code %d, %q, want 0", tc.args, tc.usages, code, stderr)
		}
	}
}
