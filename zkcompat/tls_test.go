package zkcompat_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/zkcompat"
)

// withTLS serves TLS on a separate port.
func withTLS(t *testing.T, config *tls.Config) option {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return func(c *testConfig) { c.TLS = &zkcompat.TLS{Listen: l, Config: config} }
}

// withUnifiedTLS serves TLS and plaintext on the same port.
func withUnifiedTLS(config *tls.Config) option {
	return func(c *testConfig) { c.TLS = &zkcompat.TLS{Unify: true, Config: config} }
}

// dialTLS opens a TLS connection to the secure port.
func (ts *testServer) dialTLS(config *tls.Config) *rawClient {
	ts.t.Helper()
	return ts.dialTLSAt(ts.server.SecureAddr(), config)
}

func (ts *testServer) dialTLSAt(addr net.Addr, config *tls.Config) *rawClient {
	ts.t.Helper()
	tcp, err := net.Dial("tcp", addr.String())
	if err != nil {
		ts.t.Fatal(err)
	}
	ts.t.Cleanup(func() { tcp.Close() })
	nc := tls.Client(tcp, config)
	if err := nc.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		ts.t.Fatal(err)
	}
	return &rawClient{t: ts.t, nc: nc, replyTimeout: testTimeout}
}

// expectHandshakeRejected checks that the connection cannot open a session.
func (c *rawClient) expectHandshakeRejected() {
	c.t.Helper()
	q := jute.ConnectRequest{Timeout: 30000, Password: make([]byte, 16)}
	if _, err := c.nc.Write(zkclient.Frames(q.Append(nil))); err != nil {
		return
	}
	c.expectClosed()
}

// serverSerial returns the serial number of the server's certificate.
func (c *rawClient) serverSerial() int64 {
	c.t.Helper()
	nc := c.nc.(*tls.Conn)
	if err := nc.Handshake(); err != nil {
		c.t.Fatal(err)
	}
	return nc.ConnectionState().PeerCertificates[0].SerialNumber.Int64()
}

// whoAmI returns the connection's identities as scheme:id, except for its IP address.
func (c *rawClient) whoAmI() string {
	c.t.Helper()
	r := c.expectReply(c.send(jute.OpWhoAmI, nil), jute.CodeOK)
	var all []string
	for range r.Int() {
		if scheme, id := r.String(), r.String(); scheme != "ip" {
			all = append(all, scheme+":"+id)
		} else if id != "127.0.0.1" {
			c.t.Errorf("whoAmI reported address %s, want 127.0.0.1", id)
		}
	}
	return strings.Join(all, " ")
}

func TestSecurePortServesOnlyTLS(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()))
	clientTLS := &tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}

	c := ts.dialTLS(clientTLS).openSession()
	c.do(create("/a", strings.Repeat("x", 100_000)), jute.CodeOK)
	if got := c.do(get("/a", true), jute.CodeOK).Buffer(); len(got) != 100_000 {
		t.Errorf("getData(/a) returned %d bytes, want 100000", len(got))
	}
	if identity := c.whoAmI(); identity != "" {
		t.Errorf("whoAmI without a client certificate = %q, want no identities", identity)
	}
	plain := ts.connect() // the plaintext port still works
	plain.do(set("/a", "2"), jute.CodeOK)
	c.expectEvent(tiers.NodeDataChanged, "/a")
	c.expectReply(c.send(jute.OpCloseSession, nil), jute.CodeOK)
	if b, err := io.ReadAll(c.nc); err != nil || len(b) > 0 { // expect a clean TLS shutdown
		t.Errorf("read after closeSession = %q, %v; want a clean EOF", b, err)
	}

	word := ts.dialTLS(clientTLS)
	word.write([]byte("conf"))
	_, securePort, _ := net.SplitHostPort(ts.server.SecureAddr().String())
	_, port, _ := net.SplitHostPort(ts.server.Addr().String())
	if b, err := io.ReadAll(word.nc); err != nil ||
		!strings.HasPrefix(string(b), "clientPort="+port+"\nsecureClientPort="+securePort+"\n") {
		t.Errorf("conf = %q, %v; want both ports", b, err)
	}

	// Plaintext fails on the secure port, and TLS fails on the plaintext port.
	plainConn, err := net.Dial("tcp", ts.server.SecureAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	ts.t.Cleanup(func() { plainConn.Close() })
	stray := &rawClient{t: t, nc: plainConn}
	if err := plainConn.SetDeadline(time.Now().Add(testTimeout)); err != nil {
		t.Fatal(err)
	}
	stray.write([]byte("ruok\n"))
	if b, err := io.ReadAll(plainConn); err == nil && bytes.Contains(b, []byte("imok")) {
		t.Errorf("plaintext ruok on the secure port = %q, want no response", b)
	}
	ts.dialTLSAt(ts.server.Addr(), clientTLS).expectHandshakeRejected()
}

func TestUnifiedPortServesTLSAndPlaintext(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	ts := newTestServer(t, withUnifiedTLS(newCertFiles(t, ca, ca).load().Config()))
	if ts.server.SecureAddr() != nil {
		t.Errorf("SecureAddr() = %v, want nil", ts.server.SecureAddr())
	}
	bob := &tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1",
		Certificates: []tls.Certificate{ca.pair(2, pkix.Name{CommonName: "bob"})}}
	c := ts.dialTLSAt(ts.server.Addr(), bob).openSession()
	if identity := c.whoAmI(); identity != "x509:CN=bob" {
		t.Errorf("whoAmI over TLS = %q, want x509:CN=bob", identity)
	}
	c.do(create("/a", "1"), jute.CodeOK)
	plain := ts.connect()
	if identity := plain.whoAmI(); identity != "" {
		t.Errorf("whoAmI over plaintext = %q, want no identities", identity)
	}
	plain.do(get("/a", false), jute.CodeOK)
	if got := ts.fourLetterWord("ruok"); got != "imok" {
		t.Errorf("ruok = %q, want imok", got)
	}
	// A TLS client without a certificate is rejected.
	ts.dialTLSAt(ts.server.Addr(),
		&tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}).expectHandshakeRejected()

	conn, _ := ts.connectGoClient(func(network, addr string, timeout time.Duration) (net.Conn, error) {
		return tls.DialWithDialer(&net.Dialer{Timeout: timeout}, network, addr, bob)
	})
	if data, _, err := conn.Get("/a"); err != nil || string(data) != "1" {
		t.Errorf("Get(/a) = %q, %v; want \"1\"", data, err)
	}
	if _, err := conn.SetACL("/a", zk.AuthACL(zk.PermAll), -1); err != nil {
		t.Error(err)
	}
	plain.do(get("/a", false), jute.CodeNoAuth)
	c.do(get("/a", false), jute.CodeOK)
}

func TestClientAuthModesMapCertificatesToIdentities(t *testing.T) {
	t.Parallel()
	ca, otherCA := newAuthority(t, "ca"), newAuthority(t, "stranger")
	bob := pkix.Name{CommonName: "bob", Organization: []string{"Strata, Inc."}, Country: []string{"DE"}}
	const subject = `CN=bob,O=Strata\, Inc.,C=DE`
	config := func(certs ...tls.Certificate) *tls.Config {
		return &tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1", Certificates: certs}
	}
	known, unknown := ca.pair(2, bob), otherCA.pair(3, bob)
	super := func(c *testConfig) { c.TLS.SuperUser = subject }
	for name, row := range map[string]struct {
		auth                 zkcompat.ClientAuth
		opts                 []option
		with, without, wrong string // expected identities; "-" if the handshake fails
	}{
		"need":  {zkcompat.NeedCertificate, nil, "x509:" + subject, "-", "-"},
		"want":  {zkcompat.WantCertificate, nil, "x509:" + subject, "", "-"},
		"none":  {zkcompat.NoCertificate, nil, "", "", ""},
		"super": {zkcompat.NeedCertificate, []option{super}, "x509:" + subject + " super:", "-", "-"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newCertFiles(t, ca, ca)
			f.ClientAuth = row.auth
			ts := newTestServer(t, append([]option{withTLS(t, f.load().Config())}, row.opts...)...)
			for _, c := range []struct {
				certs []tls.Certificate
				want  string
			}{{[]tls.Certificate{known}, row.with}, {nil, row.without},
				{[]tls.Certificate{unknown}, row.wrong}} {
				// Send the certificate regardless of which CAs the server lists.
				tc := config(c.certs...)
				if len(c.certs) > 0 {
					tc.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
						return &c.certs[0], nil
					}
				}
				conn := ts.dialTLS(tc)
				if c.want == "-" {
					conn.expectHandshakeRejected()
				} else if got := conn.openSession().whoAmI(); got != c.want {
					t.Errorf("whoAmI = %q, want %q", got, c.want)
				}
			}
		})
	}
}

func TestStalledTLSHandshakesTimeOutWithoutBlockingOthers(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()), func(c *testConfig) {
		c.HandshakeTimeout = 3 * time.Second
	})
	var slow []net.Conn
	for i := range 20 {
		nc, err := net.Dial("tcp", ts.server.SecureAddr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		if _, err := nc.Write([]byte{0x16, 0x03, 0x01, 0x02, 0x00}[:i%6]); err != nil {
			t.Fatal(err)
		}
		slow = append(slow, nc)
	}
	ts.dialTLS(&tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}).openSession()
	for _, nc := range slow {
		if err := nc.SetDeadline(time.Now().Add(testTimeout)); err != nil {
			t.Fatal(err)
		}
		c := &rawClient{t: t, nc: nc}
		c.expectClosed()
	}
}

func TestServerCloseDoesNotWaitForTLSHandshake(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	ts := newTestServer(t, withTLS(t, newCertFiles(t, ca, nil).load().Config()), func(c *testConfig) {
		c.HandshakeTimeout = time.Hour
	})
	nc, err := net.Dial("tcp", ts.server.SecureAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	ts.waitFor("the connection is accepted", func() bool { return ts.server.Stats().Connections == 1 })
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	if err := ts.server.Close(ctx); err != nil {
		t.Error(err)
	}
	c := &rawClient{t: t, nc: nc}
	c.expectClosed()
}

func TestReloadReplacesCertificatesAndKeepsConnections(t *testing.T) {
	t.Parallel()
	ca, next := newAuthority(t, "ca"), newAuthority(t, "next")
	f := newCertFiles(t, ca, ca)
	certs := f.load()
	ts := newTestServer(t, withTLS(t, certs.Config()))
	client := func(server, signer *authority) *rawClient {
		return ts.dialTLS(&tls.Config{RootCAs: server.pool(), ServerName: "127.0.0.1",
			Certificates: []tls.Certificate{signer.pair(7, pkix.Name{CommonName: "bob"})}})
	}
	old := client(ca, ca).openSession()
	if n := client(ca, ca).serverSerial(); n != 100 {
		t.Errorf("initial serial number = %d, want 100", n)
	}

	f.replace(ca.sign(101, pkix.Name{CommonName: "server"}))
	if err := certs.Reload(); err != nil {
		t.Fatal(err)
	}
	if n := client(ca, ca).serverSerial(); n != 101 {
		t.Errorf("serial number after Reload = %d, want 101", n)
	}

	f.write(f.Key, []byte("broken"))
	if err := certs.Reload(); err == nil || !strings.Contains(err.Error(), f.Key) {
		t.Errorf("Reload() with a corrupt key = %v, want an error that names the file", err)
	}
	if n := client(ca, ca).serverSerial(); n != 101 {
		t.Errorf("serial number after a failed Reload = %d, want 101", n)
	}

	f.replace(next.sign(102, pkix.Name{CommonName: "server"}))
	f.write(f.CA, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: next.cert.Raw}))
	if err := certs.Reload(); err != nil {
		t.Fatal(err)
	}
	client(next, ca).expectHandshakeRejected() // the old CA is no longer trusted
	if identity := client(next, next).openSession().whoAmI(); identity != "x509:CN=bob" {
		t.Errorf("whoAmI = %q, want x509:CN=bob", identity)
	}
	old.do(create("/a", ""), jute.CodeOK) // existing connections stay open
}

func TestLoadCertificatesRejectsInvalidFiles(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	for name, corrupt := range map[string]func(*certFiles){
		syscall.ENOENT.Error(): func(f *certFiles) { f.Cert += "x" },
		"private key": func(f *certFiles) { // the key of another certificate
			_, key := ca.sign(1, pkix.Name{CommonName: "other"})
			f.write(f.Key, key)
		},
		"no PEM certificate": func(f *certFiles) { f.write(f.CA, []byte("nothing")) },
		"client CA file":     func(f *certFiles) { f.CA += "x" },
	} {
		f := newCertFiles(t, ca, ca)
		corrupt(f)
		if _, err := zkcompat.LoadCertificates(f.CertificateFiles, nil); err == nil ||
			!strings.Contains(err.Error(), name) {
			t.Errorf("LoadCertificates() = %v, want an error containing %q", err, name)
		}
	}
}

func TestListenRejectsIncompleteTLSConfig(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]*zkcompat.TLS{
		"certificate": {Unify: true}, "listener": {Config: &tls.Config{}},
		"super user": {Unify: true, Config: &tls.Config{}, SuperUser: "CN=x"},
	} {
		ts := newTestServer(t)
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		_, err = zkcompat.Listen(zkcompat.Config{Listen: l, Tier: ts.sessions.Tier(),
			Sessions: ts.sessions, TLS: cfg})
		if err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("Listen() = %v, want an error containing %q", err, name)
		}
	}
}

func TestIPACLMatchesIPv4AndIPv6ClientsOverTLS(t *testing.T) {
	t.Parallel()
	ca := newAuthority(t, "ca")
	listener := &remoteAddrListener{}
	ts := newTestServer(t, withUnifiedTLS(newCertFiles(t, ca, nil).load().Config()),
		func(c *testConfig) {
			listener.Listener, c.Listen = c.Listen, listener
		})
	from := func(addr string) *rawClient {
		t.Helper()
		listener.remote.Store(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr)))
		return ts.dialTLSAt(ts.server.Addr(),
			&tls.Config{RootCAs: ca.pool(), ServerName: "127.0.0.1"}).openSession()
	}
	owner := from("[2001:db8::1]:5000")
	q := create("/p", "")
	q.ACL = []jute.ACL{{Perms: 31, Scheme: scheme("ip"), ID: "2001:db8::/32"},
		{Perms: 1, Scheme: scheme("ip"), ID: "10.0.0.0/8"}, {Perms: 1, Scheme: scheme("ip"), ID: "fe80::1"}}
	owner.do(q, jute.CodeOK)
	for addr, code := range map[string]jute.Code{
		"[2001:db8:ffff::2]:1": 0, "10.1.2.3:1": 0, "[::ffff:10.1.2.3]:1": 0, "[fe80::1%eth0]:1": 0,
		"[2001:db9::1]:1": jute.CodeNoAuth, "11.1.2.3:1": jute.CodeNoAuth,
		"[::1]:1": jute.CodeNoAuth, "[::10.1.2.3]:1": jute.CodeNoAuth,
	} {
		c := from(addr)
		if got := c.recvFor(c.sendOp(get("/p", false))).Code; got != code {
			t.Errorf("getData from %s = %d, want %d", addr, got, code)
		}
	}
}

// remoteAddrListener makes each accepted connection report remote as its address.
type remoteAddrListener struct {
	net.Listener
	remote atomic.Pointer[net.TCPAddr]
}

func (l *remoteAddrListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &remoteAddrConn{nc, l.remote.Load()}, nil
}

type remoteAddrConn struct {
	net.Conn
	remote net.Addr
}

func (c *remoteAddrConn) RemoteAddr() net.Addr { return c.remote }
