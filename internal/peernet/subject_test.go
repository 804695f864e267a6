package peernet_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
)

func TestEmptyAgentSubjectIsExplained(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	folder, err := certs.NewFolder(t.TempDir(), time.Hour, nil)
	must(err)
	issue := func(h certs.Holder) (certs.Files, *certs.Pair) {
		_, _, err := folder.Add(h, time.Hour)
		must(err)
		dir := filepath.Join(folder.Dir, h.Name)
		f := certs.Files{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem"}
		role := certs.Agent
		if h.Member {
			role = certs.Member
		}
		p, err := f.Read(role)
		must(err)
		return f, p
	}
	_, member := issue(certs.Holder{Name: "one", Member: true})
	files, agent := issue(certs.Holder{Name: "web", Hosts: []string{"web.example"}})
	template := *agent.Own.Leaf
	template.Subject, template.RawSubject = pkix.Name{}, nil
	der, err := x509.CreateCertificate(rand.Reader, &template, folder.CA.Cert, template.PublicKey,
		folder.CA.Key)
	must(err)

	const want = "subject is empty"
	must(os.WriteFile(files.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600))
	if _, err := files.Read(certs.Agent); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("load the certificate: %v, want %q", err, want)
	}

	// An agent of an earlier release loads the certificate, and receives the cause from the member.
	port, err := peernet.Open(peernet.System(), "127.0.0.1:0",
		peernet.Options{Certificates: certs.Fixed(member)})
	must(err)
	defer port.Close()
	agent.Own.Certificate = [][]byte{der}
	_, err = peernet.DialAgent(t.Context(), peernet.System(), port.Addr().String(), certs.Fixed(agent))
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("connect with the certificate: %v, want %q", err, want)
	}
}
