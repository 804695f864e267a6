package settings

import (
	"os"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/text/textfile"
)

// This file has the values of zooRule.problem for the security keys whose effect depends on other
// keys or on flags. Each reports a problem only if ZooKeeper enforces something that the member
// would not.

func isTrue(value string) bool { return strings.EqualFold(value, "true") }

// checkQuorumTLS checks sslQuorum. With portUnification, ZooKeeper also accepts plaintext.
func checkQuorumTLS(s *Member, value string) string {
	switch {
	case !isTrue(value) || len(s.join) == 0:
	case s.memberTLS.Cert == "":
		return `members would not use TLS with each other: create certificates with "strata ca", and set --member-tls-cert`
	case s.memberTLS.Optional && !isTrue(s.zoo.peek("portUnification")):
		return "members would accept unencrypted connections from each other: remove --member-tls-optional"
	}
	return ""
}

// checkAdminTLS checks admin.forceHttps.
func checkAdminTLS(s *Member, value string) string {
	if c := &s.listeners; !isTrue(value) || c.AdminListen == "" || c.Admin.CertFile != "" {
		return ""
	}
	return "the admin API would not use TLS: set --admin-tls-cert and --admin-tls-key"
}

// checkAdminClientAuth checks admin.needClientAuth. Without admin.forceHttps, ZooKeeper accepts
// plain HTTP, and thus clients without a certificate.
func checkAdminClientAuth(s *Member, value string) string {
	enforced := isTrue(value) && isTrue(s.zoo.peek("admin.forceHttps"))
	if c := &s.listeners; !enforced || c.AdminListen == "" || c.Admin.Loopback != "all" {
		return ""
	}
	return "the admin API would admit local clients without a credential: remove --trust-loopback"
}

// checkEnforcedSchemes checks enforce.auth.schemes, which ZooKeeper does not read if
// sessionRequireClientSASLAuth is set.
func checkEnforcedSchemes(s *Member, _ string) string {
	admitsOthers := slices.ContainsFunc(s.listeners.ZK.EnforceAuthSchemes,
		func(scheme string) bool { return scheme != "sasl" })
	if !admitsOthers || !isTrue(s.zoo.peek(zooNeedSASL)) || s.zoo.flags.Changed("enforce-auth-schemes") {
		return ""
	}
	return "with " + zooNeedSASL + "=true, ZooKeeper admits only SASL clients, but Strata would also admit these schemes: remove one of the two keys"
}

// checkRevocations checks ssl.crl and ssl.ocsp.
func checkRevocations(s *Member, value string) string {
	if !isTrue(value) || containsCRL(s.listeners.ZK.CAFile) {
		return ""
	}
	return "Strata does not fetch revocations: append the revocation lists, in PEM, to a PEM file for --tls-ca"
}

// containsCRL reports whether a file has a revocation list in PEM. The listener reports an
// unreadable file or an unusable list when it loads them.
func containsCRL(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return false // a pipe can be read only once
	}
	src, err := readLimited(path, maxKeyStore)
	if text, err := textfile.Normalize([]byte(src)); err == nil {
		src = string(text)
	}
	return err == nil && strings.Contains(src, "-----BEGIN X509 CRL-----")
}

// checkClientHostnames checks ssl.clientHostnameVerification, which ssl.hostnameVerification can
// turn off.
func checkClientHostnames(s *Member, value string) string {
	if !isTrue(value) || strings.EqualFold(s.zoo.peek("ssl.hostnameVerification"), "false") {
		return ""
	}
	return "Strata does not compare a client's certificate with its address"
}

// checkProtocol checks ssl.protocol. Before release 3.9.2, it is the default of
// ssl.enabledProtocols. Later releases also accept TLS 1.2, but a zoo.cfg does not name its release.
func checkProtocol(s *Member, value string) string {
	if !hasTLS(s.zoo) || !strings.EqualFold(value, "TLSv1.3") || s.zoo.peek("ssl.enabledProtocols") != "" {
		return ""
	}
	return "ZooKeeper before 3.9.2 accepts only TLS 1.3 with this value, but Strata also accepts TLS 1.2: to allow that, set ssl.enabledProtocols=TLSv1.2,TLSv1.3"
}

// checkCipherSuites checks ssl.ciphersuites. The weakest of Go's default suites use CBC with
// SHA-1, so the member is weaker if the list has no such suite.
func checkCipherSuites(s *Member, list string) string {
	isWeakest := func(suite string) bool { return strings.HasSuffix(suite, "_CBC_SHA") }
	if suites := splitList(list); !hasTLS(s.zoo) || len(suites) == 0 || slices.ContainsFunc(suites, isWeakest) {
		return ""
	}
	return "Strata accepts all default cipher suites of Go, which include TLS 1.2 suites with AES-CBC and SHA-1"
}
