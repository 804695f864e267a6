package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/certtest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

type usages = []x509.ExtKeyUsage

const clientAuth, serverAuth = x509.ExtKeyUsageClientAuth, x509.ExtKeyUsageServerAuth

// host is a process with credential files from an external CA.
type host struct {
	t     *testing.T
	ca    *certtest.Cert
	dir   string
	files Files
	log   strings.Builder
}

func newHost(t *testing.T) *host {
	folder := &Folder{Dir: t.TempDir()}
	h := &host{
		t: t, ca: certtest.Issue(t, nil, certtest.Spec{Name: "root", CA: true}),
		dir: folder.Dir + "/one", files: files(folder, "one"),
	}
	certtest.Write(t, h.files.CA, certtest.PEM(h.ca))
	return h
}

// install installs a member certificate. If issuer is not nil, it describes an intermediate CA.
func (h *host) install(s certtest.Spec, issuer *certtest.Spec) *certtest.Cert {
	s.Name = "one"
	if s.DNSNames == nil {
		s.DNSNames = []string{MemberName, "one.example.org"}
	}
	signer, chain := h.ca, []*certtest.Cert(nil)
	if issuer != nil {
		issuer.Name, issuer.CA = "intermediate", true
		signer = certtest.Issue(h.t, h.ca, *issuer)
		chain = append(chain, signer)
	}
	c := certtest.Issue(h.t, signer, s)
	c.Install(h.t, h.dir, chain...)
	return c
}

func (h *host) follow(role Role) *Source {
	h.t.Helper()
	s, err := Follow(h.files, role, slog.New(slog.NewTextHandler(&h.log, nil)))
	if err != nil {
		h.t.Fatal(err)
	}
	return s
}

func (h *host) wantWarnings(want int) {
	h.t.Helper()
	if got := strings.Count(h.log.String(), "level=WARN"); got != want {
		h.t.Errorf("logged %d warnings, want %d:\n%s", got, want, &h.log)
	}
}

// poll uses s once per second for the duration, and returns its certificate.
func poll(s *Source, d time.Duration) *x509.Certificate {
	for range d / time.Second {
		time.Sleep(time.Second)
		s.get()
	}
	return s.get().Own.Leaf
}

func TestCertificateIsLoadedOnceItIsValid(t *testing.T) {
	const skew = 20 * time.Second
	for name, tc := range map[string]struct {
		own    certtest.Spec
		issuer *certtest.Spec
	}{
		"certificate":  {own: certtest.Spec{Delay: skew}},
		"intermediate": {issuer: &certtest.Spec{Delay: skew}},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newHost(t)
				old := h.install(certtest.Spec{}, nil)
				s := h.follow(Member)
				renewed := h.install(tc.own, tc.issuer)
				if !poll(s, skew-time.Second).Equal(old.Certificate) {
					t.Error("the certificate was loaded before it was valid")
				}
				if !poll(s, 3*time.Second).Equal(renewed.Certificate) {
					t.Errorf("the valid certificate is not loaded: %v", s.ReloadErr())
				}
				h.wantWarnings(1)
			})
		})
	}
}

func TestStartAndReloadRequireUsagesThatRoleNeeds(t *testing.T) {
	for _, tc := range []struct {
		name    string
		role    Role
		own     certtest.Spec
		issuer  *certtest.Spec
		refusal string
	}{
		{"member without usages", Member, certtest.Spec{}, nil, ""},
		{"member for any usage", Member, certtest.Spec{Usages: usages{x509.ExtKeyUsageAny}}, nil, ""},
		{"member without serverAuth", Member, certtest.Spec{Usages: usages{clientAuth}}, nil, "serverAuth"},
		{"member without clientAuth", Member, certtest.Spec{Usages: usages{serverAuth}}, nil, "clientAuth"},
		{"member of a restricted CA", Member, certtest.Spec{}, &certtest.Spec{Usages: usages{clientAuth}}, "serverAuth"},
		{"instance without serverAuth", Member | Agent, certtest.Spec{Usages: usages{clientAuth}}, nil, "serverAuth"},
		{"agent without serverAuth", Agent, certtest.Spec{Usages: usages{clientAuth}}, nil, ""},
		{"agent without clientAuth", Agent, certtest.Spec{Usages: usages{serverAuth}}, nil, "clientAuth"},
		{"relay without usages", Relay, certtest.Spec{}, nil, ""},
		{"relay without serverAuth", Relay, certtest.Spec{Usages: usages{clientAuth}}, nil, "serverAuth"},
		{"relay of a restricted CA", Relay, certtest.Spec{}, &certtest.Spec{Usages: usages{clientAuth}}, "serverAuth"},
		{"relay without a host", Relay, certtest.Spec{DNSNames: []string{}}, nil, "no host name"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				h := newHost(t)
				want := h.install(certtest.Spec{Usages: usages{clientAuth, serverAuth}}, nil)
				s := h.follow(tc.role)
				if renewed := h.install(tc.own, tc.issuer); tc.refusal == "" {
					want = renewed
				}
				if !poll(s, 5*time.Second).Equal(want.Certificate) {
					t.Errorf("the wrong certificate is in use; ReloadErr() = %v", s.ReloadErr())
				}
				checks := map[string]error{"ReloadErr": s.ReloadErr()}
				if tc.role&Member == 0 {
					own, err := tls.LoadX509KeyPair(h.files.Cert, h.files.Key)
					checks["CheckAgent"] = errors.Join(err, CheckAgent(h.files.Cert, &own, tc.role))
				}
				_, checks["Follow"] = Follow(h.files, tc.role, slog.New(slog.DiscardHandler))
				for name, err := range checks {
					if (err == nil) != (tc.refusal == "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
						t.Errorf("%s() = %v, want the refusal %q", name, err, tc.refusal)
					}
				}
			})
		})
	}
}

func TestFaultyCAFileFailsStartButReloadAppliesItsRevocations(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newHost(t)
		h.install(certtest.Spec{}, nil)
		first := certtest.Issue(t, h.ca, certtest.Spec{Name: "web"})
		second := certtest.Issue(t, h.ca, certtest.Spec{Name: "db"})
		certtest.Write(t, h.files.CA,
			append(certtest.PEM(h.ca), encode(revokedBlock, first.RawSubjectPublicKeyInfo)...))
		s := h.follow(Member)

		certtest.Write(t, h.files.CA, slices.Concat(certtest.PEM(h.ca),
			encode(revokedBlock, second.RawSubjectPublicKeyInfo), encode("PKCS7", []byte("x"))))
		poll(s, time.Second)
		for _, c := range []*certtest.Cert{first, second} {
			if !s.get().Revoked.contains(c.Certificate, h.ca.Certificate) {
				t.Errorf("%s is not revoked after the reload", c.Subject)
			}
		}
		h.wantWarnings(1)

		_, err := Follow(h.files, Member, slog.New(slog.DiscardHandler))
		if !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), "PKCS7") {
			t.Errorf("Follow() = %v, want an ErrFile about the block", err)
		}
	})
}

func TestRelayNeedsCertificateInsteadOfToken(t *testing.T) {
	h := newHost(t)
	f := Files{CA: h.files.CA, Token: h.dir + "/token"}
	certtest.Write(t, f.Token, []byte("secret"))
	_, err := Follow(f, Relay, slog.New(slog.DiscardHandler))
	if !errors.Is(err, ErrFile) || !strings.Contains(err.Error(), "with a token") {
		t.Errorf("Follow() = %v, want an ErrFile about the token", err)
	}
}

func TestUnrelatedCertificateInFileDoesNotRestrictUsages(t *testing.T) {
	h := newHost(t)
	own := h.install(certtest.Spec{}, nil)
	unrelated := certtest.Issue(t, nil, certtest.Spec{Name: "other", CA: true, Usages: usages{clientAuth}})
	own.Install(t, h.dir, unrelated)
	if _, err := Follow(h.files, Relay, slog.New(slog.DiscardHandler)); err != nil {
		t.Errorf("Follow() = %v, want nil", err)
	}
}
