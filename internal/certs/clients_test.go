package certs

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

const oneDay = 24 * time.Hour

// validFor returns a certificate that has been issued just now, with the fields that Monitor reads.
func validFor(name string, lifetime time.Duration) *x509.Certificate {
	return &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, Signature: fmt.Append(nil, name, time.Now()),
		NotBefore: time.Now(), NotAfter: time.Now().Add(lifetime),
	}
}

// clientsFixture is a Monitor with its log.
type clientsFixture struct {
	Monitor
	out bytes.Buffer
}

func (f *clientsFixture) log() *slog.Logger { return slog.New(slog.NewTextHandler(&f.out, nil)) }

func (f *clientsFixture) connect(address string, chains ...[]*x509.Certificate) net.Conn {
	c := new(net.TCPConn)
	f.AddClient(c, address, chains, f.log())
	return c
}

// advance lets time pass, and then does the work of one tick of Run.
func (f *clientsFixture) advance(d time.Duration) {
	<-time.After(d)
	f.logClients(f.log())
}

func (f *clientsFixture) wantLogged(t *testing.T, text string, want int) {
	t.Helper()
	if got := strings.Count(f.out.String(), text); got != want {
		t.Errorf("the log has %q %d times, want %d:\n%.2000s", text, got, want, f.out.String())
	}
}

func TestOpenConnectionIsReportedFromThresholdUntilItCloses(t *testing.T) {
	const notice = 30 * oneDay
	for _, lifetime := range []time.Duration{365 * oneDay, 40 * oneDay} {
		faketime.TestWithin(t, 2*lifetime, func(t *testing.T) {
			var f clientsFixture
			cert := validFor("web", lifetime)
			old := f.connect("10.0.0.1:5", []*x509.Certificate{cert})
			f.advance(lifetime - notice - time.Second)
			if got := f.Expiring(); got.Total != 0 {
				t.Errorf("lifetime %v: Expiring before the threshold = %+v, want none", lifetime, got)
			}
			f.wantLogged(t, "WARN", 0)

			f.advance(time.Second)
			want := ClientCertificate{
				Subject: "CN=web", Address: "10.0.0.1:5", Expires: cert.NotAfter, Connections: 1,
			}
			if got := f.Expiring(); got.Total != 1 || got.First[0] != want {
				t.Errorf("lifetime %v: Expiring = %+v, want %+v", lifetime, got, want)
			}
			f.wantLogged(t, `subject="CN=web" address=10.0.0.1:5 expires=`, 1)

			f.advance(notice + time.Second)
			if got := f.Expiring(); got.Total != 1 {
				t.Errorf("lifetime %v: Expiring after the expiry = %+v, want one", lifetime, got)
			}
			f.Remove(old)
			f.connect("10.0.0.1:6", []*x509.Certificate{validFor("web", lifetime)})
			if got := f.Expiring(); got.Total != 0 {
				t.Errorf("lifetime %v: Expiring after the renewal = %+v, want none", lifetime, got)
			}
		})
	}
}

func TestExpiringCAIsReportedOnceUnlessAnotherChainIsValid(t *testing.T) {
	faketime.TestWithin(t, Year, func(t *testing.T) {
		var f clientsFixture
		issuer, renewed := validFor("issuer", 200*oneDay), validFor("renewed", 2*Year)
		root := validFor("root", 5*Year)
		<-time.After(190 * oneDay)
		f.connect("a", []*x509.Certificate{validFor("a", 40*oneDay), issuer, root})
		f.connect("b", []*x509.Certificate{validFor("b", Year), issuer, root})
		leaf := validFor("c", Year)
		f.connect("c", []*x509.Certificate{leaf, issuer, root}, []*x509.Certificate{leaf, renewed, root})
		f.connect("anonymous")
		want := ClientCertificate{
			Subject: "CN=a", CA: "CN=issuer", Address: "a", Expires: issuer.NotAfter, Connections: 2,
		}
		if got := f.Expiring(); got.Total != 1 || got.First[0] != want {
			t.Errorf("Expiring = %+v, want only %+v", got, want)
		}
		f.wantLogged(t, `ca="CN=issuer"`, 1)
	})
}

func TestReportsOfManyClientsAreBoundedAndRepeatDaily(t *testing.T) {
	faketime.TestWithin(t, Year, func(t *testing.T) {
		var f clientsFixture
		var all []*x509.Certificate
		for i := range 1000 {
			name := fmt.Sprint(i, strings.Repeat("é", maxSubject))
			all = append(all, validFor(name, 200*oneDay-time.Duration(i)*time.Second))
		}
		<-time.After(190 * oneDay)
		for range 2 {
			for i, c := range all {
				f.connect(fmt.Sprint(i), []*x509.Certificate{c})
			}
		}
		f.advance(remindEvery - time.Hour)
		f.wantLogged(t, "subject=", maxLogged)
		f.wantLogged(t, "too many", 1)
		f.advance(time.Hour)
		f.wantLogged(t, "subject=", 2*maxLogged)
		f.wantLogged(t, "too many", 2)

		got := f.Expiring()
		if got.Total != len(all) || len(got.First) != maxListed {
			t.Fatalf("Expiring lists %d of %d, want %d of %d", len(got.First), got.Total, maxListed, len(all))
		}
		if got.First[0].Address != "999" {
			t.Errorf("first address = %s, want 999, which expires first", got.First[0].Address)
		}
		if n := len(got.First[0].Subject); n > maxSubject+len("...") {
			t.Errorf("the subject has %d bytes, want it cut at %d", n, maxSubject)
		}
	})
}

func TestRunLogsCertificateThatStartsToExpire(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var f clientsFixture
		f.connect("a", []*x509.Certificate{validFor("web", ExpiryNotice+45*time.Second)})
		done := make(chan struct{})
		go f.Run(done, f.log())
		<-time.After(50 * time.Second)
		close(done)
		synctest.Wait()
		f.wantLogged(t, "expires soon", 1)
	})
}

func TestRenewalOfClosedConnectionIsRejected(t *testing.T) {
	var f clientsFixture
	c := f.connect("10.0.0.1:1", []*x509.Certificate{validFor("web", oneDay)})
	f.Remove(c)
	err := f.Renew(c, nil, f.log())
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "no certificate to renew") {
		t.Errorf("Renew = %v, want ErrRefused for a connection without a certificate", err)
	}
}
