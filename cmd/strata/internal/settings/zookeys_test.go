package settings

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
)

// Such keys block a migration, unless a flag replaces them. Harmless keys do not.
func TestUnknownAndUnsupportedZooCfgKeysAreReported(t *testing.T) {
	const (
		tls      = "secureClientPort=2281\nssl.keyStore.location=k.jks\n"
		provider = "authProvider.1=org.apache.zookeeper.server.auth."
	)
	for _, c := range []struct{ lines, flags, blocking string }{
		{lines: "autopurge.purgeInterval=1\nsnapCount=9\nmetricsProvider.httpPort=7000\nskipACL=no"},
		{lines: "zookeeper.skipACL=yes\nssl.keyStore.location=unused.jks\nssl.clientAuth=need"},
		{lines: "mystery=secret", blocking: "mystery"},
		{lines: "SnapCount=9", blocking: "SnapCount"},
		{lines: "skipACL=yes", blocking: "skipACL"},
		{lines: "sslQuorum=true"},
		{lines: "sslQuorum=true", flags: "--join=127.0.0.1:1", blocking: "sslQuorum"},
		{lines: "sslQuorum=true", flags: "--join=127.0.0.1:1 --member-tls-cert=c.pem"},
		{lines: "authProvider.1=com.example.SASLAuthenticationProvider", flags: "--sasl-users=u",
			blocking: "authProvider.1"},
		{lines: provider + "SASLAuthenticationProvider", blocking: "authProvider.1"},
		{lines: provider + "SASLAuthenticationProvider\nsuperUser=ops", flags: "--sasl-users=u"},
		{lines: "DigestAuthenticationProvider.digestAlg=SM3",
			blocking: "DigestAuthenticationProvider.digestAlg"},
		{lines: "DigestAuthenticationProvider.digestAlg=SHA-256\n" +
			"DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU="},
		{lines: "zookeeper.reconfigEnabled=true", blocking: "zookeeper.reconfigEnabled"},
		{lines: tls, blocking: "ssl.clientAuth"},
		{lines: tls + "ssl.clientAuth=none"},
		{lines: tls, flags: "--tls-ca=ca.pem"},
		{lines: tls, flags: "--tls-client-auth=none"},
	} {
		s, _, err := parse(t, "clientPort=2181\n"+c.lines, strings.Fields(c.flags+" --accept="+cmp.Or(c.blocking, "none"))...)
		var blocking []string
		for _, f := range s.Findings {
			if f.Severity != Caveat {
				blocking = append(blocking, f.Key)
			}
		}
		notes := strings.Join(s.Notes, "\n")
		if err != nil || strings.Join(blocking, " ") != c.blocking ||
			!strings.Contains(notes, c.blocking) || strings.Contains(notes, "secret") {
			t.Errorf("%+v: blocking keys = %q, notes = %q, error %v, want the case's key and no secret",
				c, blocking, notes, err)
		}
	}
}

func TestZooCfgIsParsedAsJavaProperties(t *testing.T) {
	s, _, err := parse(t, "tickTime: 500\nclientPort 2182\n"+
		"4lw.commands.whitelist : ruok, \\\n  reqs, mntr,\n"+
		"enforce.auth.enabled=true\nenforce.auth.schemes=digest, \n"+
		"DigestAuthenticationProvider.digestAlg=sha3-256\n")
	if zk := s.listeners.ZK; err != nil || s.listeners.ZKListen != ":2182" ||
		!slices.Equal(zk.FourLetterWords, []string{"ruok", "mntr"}) ||
		!slices.Equal(zk.EnforceAuthSchemes, []string{"digest"}) || zk.DigestAlgorithm != "SHA3-256" {
		t.Errorf("listeners = %+v, %v, want the file's port, words, schemes and algorithm",
			s.listeners, err)
	}
}

func TestFlagsOverrideInvalidZooKeys(t *testing.T) {
	_, _, err := parse(t, "tickTime=two\nclientPort=x\nadmin.serverPort=0\nenforce.auth.enabled=true\n",
		"--tick=1s", "--zk-listen=127.0.0.1:1", "--admin-listen=", "--enforce-auth-schemes=digest")
	if err != nil {
		t.Error(err)
	}
}

func TestZooCfgWithOnlyATLSPortHasNoPlaintextPort(t *testing.T) {
	s, _, err := parse(t, "secureClientPort=2281\nssl.keyStore.location=k.pem\nssl.clientAuth=none\n")
	if err != nil || s.listeners.ZKListen != "" {
		t.Errorf("--zk-listen = %q, error %v; want none", s.listeners.ZKListen, err)
	}
}

func TestOwnZooCfgServerLineDeterminesMemberAddresses(t *testing.T) {
	for _, c := range []struct{ line, flags, bind, advertise, spec, client string }{
		{line: "localhost:2888:3888;", bind: "localhost:2888", spec: "localhost:2888:3888"},
		{line: "localhost:2888:3888:participant;2181", flags: "--zk-advertise=none",
			bind: "localhost:2888", spec: "localhost:2888:3888;2181", client: coord.NoClientAddress},
		{line: "0.0.0.0:2888:3888",
			bind: "0.0.0.0:2888", advertise: "127.0.0.1:2888", spec: "0.0.0.0:2888:3888"},
		{line: "localhost:2888:3888\nquorumListenOnAllIPs=true",
			bind: "localhost:2888", spec: "localhost:2888:3888"},
		{line: "localhost:2888:3888\nquorumListenOnAllIPs=true", flags: "--advertise=zk7:2888",
			bind: "0.0.0.0:2888", advertise: "zk7:2888", spec: "localhost:2888:3888"},
	} {
		s, _, err := parse(t, "dataDir="+zooDir(t,
			"7")+"\nserver.0=127.0.0.1:2889:3889\nserver.7="+c.line,
			strings.Fields(c.flags)...)
		if got := s.NodeConfig(nil); err != nil || got.Bind != c.bind || got.Advertise != c.advertise ||
			got.ServerSpec != c.spec || got.ClientAddress != c.client || len(s.peerAddresses()) != 1 {
			t.Errorf("%+v: config %+v, error %v", c, got, err)
		}
	}
}

func TestPublishedFormatsServerListLikeZooKeeper(t *testing.T) {
	dir := zooDir(t, "1")
	dynamic := filepath.Join(dir, "zoo.cfg.dynamic.10000000a")
	if err := os.WriteFile(dynamic, []byte("server.5=b:1:2:observer\nserver.1=a:1:2;3"),
		0o600); err != nil {
		t.Fatal(err)
	}
	for lines, want := range map[string]string{
		"server.1=a:1:2": "",
		"server.1=a:1:2\nstandaloneEnabled=false": "server.1=a:1:2:participant\nversion=0",
		"dynamicConfigFile=" + dynamic:            "server.1=a:1:2:participant;0.0.0.0:3\nserver.5=b:1:2:observer\nversion=10000000a",
	} {
		c, err := ReadZooKeeper(tempFile(t, "dataDir="+dir+"\n"+lines))
		if err != nil {
			t.Fatal(err)
		}
		if got := c.Published(); got != want {
			t.Errorf("%q: Published() = %q, want %q", lines, got, want)
		}
	}
}

func TestOnlyFindingsThatWeakenSecurityPreventStart(t *testing.T) {
	const (
		port = "secureClientPort=2281\nssl.keyStore.location=k.jks\n"
		tls  = port + "ssl.trustStore.location=t.jks\n"
		gcm  = "ssl.ciphersuites=TLS_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256"
		sasl = "sessionRequireClientSASLAuth=true\nenforce.auth.enabled=true\nenforce.auth.schemes="

		adminMutual = "admin.forceHttps=true\nadmin.needClientAuth=true"
		adminTLS    = "--admin-tls-cert=c.pem --admin-tls-key=k.pem"
		optionalTLS = "--join=127.0.0.1:1 --key-file=k --member-tls-cert=c.pem --member-tls-optional"
	)
	withoutCRL := tempFile(t, "-----BEGIN CERTIFICATE-----\n")
	withCRL := tempFile(t, "-----BEGIN X509 CRL-----\n")
	for _, c := range []struct{ lines, flags, ca, refused string }{
		{lines: port, refused: "ssl.clientAuth"},
		{lines: "sslQuorum=true", flags: "--join=127.0.0.1:1", refused: "sslQuorum"},
		{lines: "sslQuorum=true", flags: optionalTLS, refused: "sslQuorum"},
		{lines: "admin.forceHttps=true", refused: "admin.forceHttps"},
		{lines: adminMutual, flags: adminTLS + " --trust-loopback", refused: "admin.needClientAuth"},
		{lines: sasl + "digest", flags: "--sasl-users=u", refused: "enforce.auth.schemes"},
		{lines: tls + "ssl.crl=true", ca: withoutCRL, refused: "ssl.crl"},
		{lines: tls + "ssl.protocol=TLSv1.3", refused: "ssl.protocol"},
		{lines: tls + gcm, refused: "ssl.ciphersuites"},
		{lines: tls + gcm + ",TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384", refused: "ssl.ciphersuites"},
		{lines: tls + gcm + ",TLS_AES_128_CCM_SHA256", refused: "ssl.ciphersuites"},
		{lines: tls + gcm + ",TLS_EMPTY_RENEGOTIATION_INFO_SCSV", refused: "ssl.ciphersuites"},
		{lines: "DigestAuthenticationProvider.enabled=false", refused: "DigestAuthenticationProvider.enabled"},
		{lines: "zookeeper.reconfigEnabled=true", refused: "zookeeper.reconfigEnabled"},
		{lines: tls + "zookeeper.ssl.clientAuth=want", refused: "zookeeper.ssl.clientAuth"},
		{lines: tls + "ssl.crl=true", refused: "ssl.crl"},
		{lines: tls + "ssl.ocsp=true", refused: "ssl.ocsp"},
		{lines: tls + "ssl.clientHostnameVerification=true", refused: "ssl.clientHostnameVerification"},
		{lines: tls + "ssl.authProvider=mine", refused: "ssl.authProvider"},
		{lines: tls + "ssl.context.supplier.class=Mine", refused: "ssl.context.supplier.class"},
		{lines: tls + "ssl.enabledProtocols=TLSv1.3", refused: "ssl.enabledProtocols"},
		{lines: "quorum.auth.serverRequireSasl=true", flags: "--join=127.0.0.1:1",
			refused: "quorum.auth.serverRequireSasl"},

		{lines: "quorum.auth.serverRequireSasl=true", flags: "--join=127.0.0.1:1 --key-file=k"},
		{lines: "quorum.auth.serverRequireSasl=true"},
		{lines: "sslQuorum=true"},
		{lines: "sslQuorum=true\nportUnification=true", flags: optionalTLS},
		{lines: "admin.needClientAuth=true", flags: "--trust-loopback"},
		{lines: adminMutual, flags: adminTLS},
		{lines: sasl + "sasl", flags: "--sasl-users=u"},
		{lines: sasl + "digest", flags: "--enforce-auth-schemes=digest"},
		{lines: tls + "ssl.crl=true\nssl.ocsp=true", ca: withCRL},
		{lines: tls + "ssl.clientHostnameVerification=true\nssl.hostnameVerification=false"},
		{lines: tls + "ssl.protocol=TLSv1.2"},
		{lines: tls + "ssl.protocol=TLSv1.3\nssl.enabledProtocols=TLSv1.2,TLSv1.3"},
		{lines: tls + gcm + ",TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA"},
		{lines: tls + "ssl.ciphersuites="},
		{lines: "ssl.protocol=TLSv1.3\n" + gcm},
		{lines: "mystery=1\nskipACL=yes\nweight.1=2\nsuperUser=ops\nauthProvider.1=Mine\nsslQuorum=false"},
		{lines: "ssl.crl=true\nssl.enabledProtocols=TLSv1.3\nssl.context.supplier.class=Mine"},
		{lines: "zookeeper.reconfigEnabled=false"},
		{lines: tls + "zookeeper.ssl.clientAuth=need\nssl.enabledProtocols=TLSv1.1\nssl.crl=false"},
		{lines: tls + "zookeeper.ssl.clientAuth=want", flags: "--tls-client-auth=need"},
		{lines: port + "ssl.clientAuth=none\nssl.crl=true"},
	} {
		file, flags := "clientPort=2181\n"+c.lines, strings.Fields(c.flags)
		if c.ca != "" {
			flags = append(flags, "--tls-ca="+c.ca) // the path may contain spaces
		}
		_, _, err := parse(t, file, append(flags, "--accept=other")...)
		if c.refused == "" {
			if err != nil {
				t.Errorf("Read(%q) = %v, want nil", c.lines, err)
			}
			continue
		}
		if want := `--accept "` + c.refused + `"`; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Read(%q) = %v, want an error with %s", c.lines, err, want)
		}
		if _, _, err := parse(t, file, append(flags, "--accept="+c.refused)...); err != nil {
			t.Errorf("Read(%q) with --accept = %v, want nil", c.lines, err)
		}
	}
}

func TestRouteFlagWithZooCfgAddsNoDefaults(t *testing.T) {
	_, routes, err := parse(t, "clientPort=2181", "--route=/jobs=eventual")
	want := []coord.Route{{Prefix: "/", Tier: coord.TierStrong}, {Prefix: "/jobs", Tier: coord.TierEventual}}
	if err != nil || !slices.Equal(routes, want) {
		t.Errorf("routes = %v, %v, want %v", routes, err, want)
	}
}

func TestZooCfgWithOneServerAcceptsNoMembers(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "myid"), []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	const observer = "\nserver.2=127.0.0.1:2889:3889:observer"
	for others, want := range map[string]int{"": 0, observer: 1} {
		s, routes, err := parse(t, "dataDir="+dir+"\nserver.1=127.0.0.1:2888:3888"+others)
		if got := s.NodeConfig(routes).Join; err != nil || len(got) != want {
			t.Errorf("Join with %q = %q, %v, want %d addresses", others, got, err, want)
		}
	}
}

func TestMigrationStartsDespiteFindingsAndReportsTheirSeverity(t *testing.T) {
	s, _, _ := parse(t, "clientPort=2181\nadmin.forceHttps=true\nweight.1=2\nssl.ciphersuites=A")
	var got []Severity
	for _, f := range s.Findings {
		got = append(got, f.Severity)
	}
	if want := []Severity{Blocking, Fatal, Caveat}; !slices.Equal(got, want) {
		t.Errorf("severities = %v, want %v", got, want)
	}
	s.Migrating = true
	if err := s.checkFindings(); err != nil {
		t.Errorf("checkFindings of a migration = %v, want nil", err)
	}
}
