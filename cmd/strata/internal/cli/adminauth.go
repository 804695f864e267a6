package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/auth/localtoken"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/text/textfile"
)

// optionalTokenTimeout bounds the read of a local admin token that a request can do without.
const optionalTokenTimeout = time.Second

// token returns the bearer token that the user has configured, or "" if there is none.
func (c *AdminClient) token() (string, error) {
	if token := os.Getenv("STRATA_ADMIN_TOKEN"); token != "" && c.tokenFile == "" {
		return strings.TrimSpace(token), nil
	}
	file := cmp.Or(c.tokenFile, os.Getenv("STRATA_ADMIN_TOKEN_FILE"))
	if file == "" {
		return "", nil
	}
	b, err := readCredential(file)
	if err == nil {
		b, err = textfile.Normalize(b)
	}
	if err != nil {
		return "", fmt.Errorf("--admin-token-file: %w", err)
	}
	token := strings.TrimSpace(string(b))
	if token == "" || strings.ContainsAny(token, "\r\n") {
		return "", fmt.Errorf("--admin-token-file %s: want one line with the token", file)
	}
	return token, nil
}

// tlsFiles returns the names of the TLS files. Without a key, the certificate is taken to be in a
// directory from "strata ca", which also provides the default CA.
func (c *AdminClient) tlsFiles() certs.Files {
	f := certs.Files{
		Cert: cmp.Or(c.cert, os.Getenv("STRATA_ADMIN_CERT")),
		Key:  cmp.Or(c.key, os.Getenv("STRATA_ADMIN_KEY")),
		CA:   cmp.Or(c.ca, os.Getenv("STRATA_ADMIN_CA")),
	}
	switch dir := flagValue(c.Flags, "tls-dir"); {
	case dir != "" && c.cert == "": // a flag overrides the environment's identity as a whole
		f.Cert, f.Key = certIn(dir), c.key
	case f.Cert != "":
	case c.viaMembers && os.Getenv("STRATA_MEMBER_TLS_CERT") != "":
		f.Cert, f.Key = os.Getenv("STRATA_MEMBER_TLS_CERT"), os.Getenv("STRATA_MEMBER_TLS_KEY")
		f.CA = cmp.Or(f.CA, os.Getenv("STRATA_MEMBER_TLS_CA"),
			filepath.Join(filepath.Dir(f.Cert), certs.CAName))
	default:
		f.Cert = certIn(os.Getenv("STRATA_TLS_DIR"))
	}
	if dir := filepath.Dir(f.Cert); f.Cert != "" && f.Key == "" {
		f.Key = filepath.Join(dir, certs.KeyName)
		f.CA = cmp.Or(f.CA, filepath.Join(dir, certs.CAName))
	}
	return f
}

// transport returns a transport to host with the configured CA and client certificate.
func (c *AdminClient) transport(host string) (*http.Transport, error) {
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DialContext = dialAdmin
	t.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	f := c.tlsFiles()
	if f.Cert != "" || f.Key != "" {
		pair, err := LoadKeyPair(f)
		if err != nil {
			return nil, fmt.Errorf("--admin-cert %q with --admin-key %q: %w", f.Cert, f.Key, err)
		}
		t.TLSClientConfig.Certificates = []tls.Certificate{pair}
	}
	if f.CA == "" {
		return t, nil
	}
	pem, err := readCredential(f.CA)
	if err != nil {
		return nil, fmt.Errorf("--admin-ca: %w", err)
	}
	roots, revoked, err := certs.ParseIntactCA(pem)
	if err != nil {
		return nil, fmt.Errorf("--admin-ca %s: %w", f.CA, err)
	}
	t.TLSClientConfig.InsecureSkipVerify = true // verifyServer replaces the default verification
	t.TLSClientConfig.VerifyConnection = func(s tls.ConnectionState) error {
		return verifyServer(s.PeerCertificates, roots, &revoked, host)
	}
	return t, nil
}

// LoadKeyPair reads the certificate and the key of f.
func LoadKeyPair(f certs.Files) (tls.Certificate, error) {
	cert, err := readCredential(f.Cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := readCredential(f.Key)
	if err != nil {
		return tls.Certificate{}, err
	}
	return certs.KeyPair(cert, key)
}

// verifyServer accepts a certificate that is valid for host. Like an agent, it accepts a member
// certificate at any address, such as that of a Kubernetes Service or a forwarded port.
func verifyServer(
	chain []*x509.Certificate, roots *x509.CertPool, revoked *certs.Revocations, host string,
) error {
	options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), DNSName: host}
	for _, c := range chain[1:] { // crypto/tls rejects a server without a certificate
		options.Intermediates.AddCert(c)
	}
	if certs.IsMember(chain[0]) {
		options.DNSName = certs.MemberName
	}
	verified, err := chain[0].Verify(options)
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: chain, Err: err}
	}
	return revoked.Verify(tls.ConnectionState{VerifiedChains: verified})
}

// localTokenFor returns the local admin token that the server at peer has named in its response to a
// request without credentials. It returns nil if the server is on another host or has no such token,
// or if the request may have changed something and must not be repeated. A successful GET is worth
// repeating, because its response omits what ACLs hide.
func localTokenFor(r *http.Request, response *http.Response, peer net.Addr) (*localtoken.Token, error) {
	file := response.Header.Get(localtoken.Header)
	if file == "" || response.StatusCode != http.StatusUnauthorized && r.Method != http.MethodGet {
		return nil, nil
	}
	if tcp, ok := peer.(*net.TCPAddr); !ok || !localtoken.IsOwnAddress(tcp.AddrPort().Addr().Unmap()) {
		return nil, nil
	}
	ctx := r.Context()
	if response.StatusCode != http.StatusUnauthorized { // the status must not wait for a hung disk
		var cancel func()
		ctx, cancel = context.WithTimeout(ctx, optionalTokenTimeout)
		defer cancel()
	}
	token, err := awaitInput(ctx, func() (*localtoken.Token, error) { return localtoken.Read(file) })
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, fmt.Errorf("authentication required at %s: run this command as root or as the service's user, or see --admin-token-file and --admin-cert (%w)",
			r.URL.Host, err)
	case err != nil: // the port may be forwarded from another host or a container
		return nil, nil
	}
	return token, nil
}

// isUnencryptedRemote reports whether a request to u may leave this host unencrypted.
func isUnencryptedRemote(u *url.URL) bool {
	return u.Scheme != "https" && !isLoopbackHost(u.Hostname())
}

// checkUnencrypted returns an error unless the user's token may be sent unencrypted to u, which is
// not a loopback URL. Only the local token of a server with --insecure-members may, and only
// directly to an explicit http:// URL. See also restrictToIssuer.
func (c *AdminClient) checkUnencrypted(u *url.URL, token string) error {
	local, ok := localtoken.Parse(token)
	switch {
	case !ok || !local.AllowsNetwork():
		return fmt.Errorf("refusing to send the admin token to %s unencrypted: use --admin https://%s",
			u.Host, u.Host)
	case !c.plainHTTP || c.viaMembers:
		return fmt.Errorf("refusing to send the local admin token to %s unencrypted: if that server has issued it, use --admin http://%s",
			u.Host, u.Host)
	case c.proxyFor(u) != nil:
		return fmt.Errorf("refusing to send the local admin token to %s unencrypted: to connect directly, add %s to NO_PROXY",
			c.describeTarget(u), u.Hostname())
	}
	return nil
}

// restrictToIssuer restricts t to the listener that issued the local token of r, if r would carry
// that token unencrypted over the network. A listener on all addresses implies no restriction,
// because it may be published at any address and port, as in a container.
func restrictToIssuer(r *http.Request, t *http.Transport) {
	token, ok := localtoken.Parse(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	if !ok || !isUnencryptedRemote(r.URL) || token.Addr().Addr().IsUnspecified() {
		return
	}
	issuer := net.TCPAddrFromAddrPort(token.Addr())
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialAdmin(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if peer := conn.RemoteAddr().(*net.TCPAddr); !peer.IP.Equal(issuer.IP) || peer.Port != issuer.Port {
			err := fmt.Errorf("refusing to send the local admin token to %s unencrypted: it belongs to the listener at %s",
				peer, issuer)
			return nil, errors.Join(err, conn.Close())
		}
		return conn, nil
	}
}

// useLocalToken authenticates r with token, and restricts t to the listener that issued it.
func useLocalToken(r *http.Request, t *http.Transport, token *localtoken.Token) {
	r.Header.Set("Authorization", "Bearer "+token.Value)
	t.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dialAdmin(ctx, network, addr)
		if err == nil && !token.IsFor(conn.RemoteAddr().(*net.TCPAddr).AddrPort()) {
			return nil, errors.Join(fmt.Errorf("%w: %q", errForeignToken, token.File), conn.Close())
		}
		return conn, err
	}
}

var errForeignToken = errors.New("the server has named a local admin token that belongs to another listener, or that is valid only at a loopback address")
