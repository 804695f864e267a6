package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/server"
)

// authority is a test CA that writes certificates to files.
type authority struct {
	dir  string
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newAuthority(t *testing.T) *authority {
	t.Helper()
	a := &authority{dir: t.TempDir()}
	a.cert, a.key = a.sign(t, "ca")
	return a
}

// sign writes NAME.pem and NAME.key. The first certificate is the CA's own.
func (a *authority) sign(t *testing.T, name string) (*x509.Certificate, *ecdsa.PrivateKey) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()), Subject: pkix.Name{CommonName: name,
			Organization: []string{"Example"}},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		BasicConstraintsValid: true, IsCA: a.cert == nil,
	}
	parent, signer := a.cert, a.key
	if parent == nil {
		parent, signer = c, key
	}
	der, err := x509.CreateCertificate(rand.Reader, c, parent, &key.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	write(t, a.path(name+".pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE",
		Bytes: der})))
	write(t, a.path(name+".key"), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY",
		Bytes: secret})))
	if c, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return c, key
}

func (a *authority) path(name string) string { return filepath.Join(a.dir, name) }

// startAdminListener starts the admin listener of a member that never finishes starting.
func startAdminListener(t *testing.T, args ...string) (address string) {
	t.Helper()
	s, _, err := parse(t, "", append(args, "--zk-listen", "", "--admin-listen", "127.0.0.1:0")...)
	if err != nil {
		t.Fatal(err)
	}
	srv, err := server.Listen(s.MemberServerConfig())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := srv.Close(); err != nil {
			t.Error(err)
		}
	})
	if _, err := srv.OpenNode(t.Context(), coord.Config{}); err == nil {
		t.Fatal("a node without a name or directory was opened")
	}
	return srv.Addrs().Admin.String()
}

func TestAdminCommandsAuthenticateOverTLS(t *testing.T) {
	ca := newAuthority(t)
	ca.sign(t, "server")
	ca.sign(t, "bob")
	ca.sign(t, "eve")
	users := ca.path("users.yaml")
	write(t, users, "alice: {role: read, token: a-token-of-alice}\nbob:\n  role: change\n"+
		"  certificate: CN=bob,O=Example\n")
	// Admin users override --trust-loopback, so commands still need the local admin token.
	address := startAdminListener(t, "--admin-users", users, "--admin-tls-cert", ca.path("server.pem"),
		"--trust-loopback", "--admin-tls-key", ca.path("server.key"), "--admin-tls-ca", ca.path("ca.pem"))
	for path, want := range map[string]int{"/healthz": 200, "/readyz": 503, "/metrics": 200,
		"/v1/status": 401} {
		a, err := http.Get("http://" + address + path)
		if err != nil {
			t.Fatal(err)
		}
		a.Body.Close()
		if a.StatusCode != want {
			t.Errorf("unencrypted GET %s = %s, want %d", path, a.Status, want)
		}
	}
	token := ca.path("token")
	write(t, token, "a-token-of-alice\n")
	wrong := ca.path("wrong-token")
	write(t, wrong, "a-token-of-nobody\n")
	secure := []string{"--admin", "https://" + address, "--admin-ca", ca.path("ca.pem")}
	authority, err := os.ReadFile(ca.path("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	faulty := ca.path("faulty.pem")
	write(t, faulty, string(authority)+"-----BEGIN PKCS7-----\nMIIB\n-----END PKCS7-----\n")
	peek := []string{"outcome", "1-2-3", "--look"}
	settle := peek[:2]
	for _, c := range []struct {
		name string
		args [][]string
		want string
	}{
		{"the local token", [][]string{peek, secure}, "starting"},
		{"a wrong token", [][]string{peek, secure, {"--admin-token-file", wrong}}, "see --admin-token-file"},
		{"an unknown authority", [][]string{peek, secure[:2]}, "--admin-ca"},
		{"an unusable block", [][]string{peek, secure[:3], {faulty}}, "--admin-ca " + faulty},
		{"a token", [][]string{peek, secure, {"--admin-token-file", token}}, "starting"},
		{"insufficient role", [][]string{settle, secure, {"--admin-token-file", token}},
			`alice has role "read"`},
		{"a certificate", [][]string{settle, secure, {"--admin-cert", ca.path("bob.pem"),
			"--admin-key", ca.path("bob.key")}}, "starting"},
		{"a certificate of an unknown user",
			[][]string{settle, secure, {"--admin-cert", ca.path("eve.pem"),
				"--admin-key", ca.path("eve.key")}}, `"CN=eve,O=Example"`},
		{"a certificate without a key",
			[][]string{settle, secure, {"--admin-cert", ca.path("bob.pem")}},
			"--admin-key"},
	} {
		var args []string
		for _, a := range c.args {
			args = append(args, a...)
		}
		if text, code := runCombined(args...); code != 1 || !strings.Contains(text, c.want) {
			t.Errorf("%s: exit %d, output %s, want 1 with %q", c.name, code, text, c.want)
		}
	}
	t.Setenv("STRATA_ADMIN", "https://"+address)
	t.Setenv("STRATA_ADMIN_CA", ca.path("ca.pem"))
	t.Setenv("STRATA_ADMIN_TOKEN", "a-token-of-alice")
	if text, _ := runCombined(peek...); !strings.Contains(text, "starting") {
		t.Errorf("output with credentials from the environment = %s, want the member's state",
			text)
	}
	// The wildcard address is not loopback, but would reach only this test's listener.
	wildcard := strings.Replace(address, "127.0.0.1", "0.0.0.0", 1)
	if text, _ := runCombined(append(peek, "--admin",
		"http://"+wildcard)...); !strings.Contains(text, "unencrypted") {
		t.Errorf("output for a token over HTTP = %s, want a refusal to send it unencrypted", text)
	}
}
