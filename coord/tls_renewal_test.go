package coord

import (
	"crypto/x509"
	"errors"
	"log/slog"
	"testing"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/certtest"
)

// memberFiles installs a member certificate with the given usages in dir.
func memberFiles(t *testing.T, dir string, usages ...x509.ExtKeyUsage) TLS {
	ca := certtest.Issue(t, nil, certtest.Spec{Name: "CA", CA: true})
	certtest.Write(t, dir+"/ca.pem", certtest.PEM(ca))
	certtest.Issue(t, ca, certtest.Spec{Name: "one", DNSNames: []string{certs.MemberName}, Usages: usages}).
		Install(t, dir)
	return TLS{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"}
}

func TestMemberRefusesCertificateWithoutServerAuth(t *testing.T) {
	if err := CheckTLS(memberFiles(t, t.TempDir())); err != nil {
		t.Errorf("CheckTLS without extended usages = %v, want nil", err)
	}
	cfg := Config{TLS: memberFiles(t, t.TempDir(), x509.ExtKeyUsageClientAuth)}
	if err := CheckTLS(cfg.TLS); !errors.Is(err, ErrCertificateFile) {
		t.Errorf("CheckTLS without serverAuth = %v, want ErrCertificateFile", err)
	}
	_, err := cfg.memberCertificates(slog.New(slog.DiscardHandler))
	if !errors.Is(err, ErrCertificateFile) {
		t.Errorf("start without serverAuth = %v, want ErrCertificateFile", err)
	}
}

// A member that read the files itself would fail to start after a change that a reload has refused.
func TestAutoNodeSharesCertificatesWithItsMember(t *testing.T) {
	n := openNode(t, Config{Role: Auto, Dir: t.TempDir(), Bind: "127.0.0.1:0", TLS: memberFiles(t, t.TempDir())})
	ready(t, n)
	auto := n.backend.(*autoNode)
	if auto.member().port.Certificates() != auto.dialer.Certificates() {
		t.Error("the member has loaded its own certificates, want those of the node")
	}
}
