package settings

import (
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
		{lines: "sslQuorum=true", blocking: "sslQuorum"},
		{lines: "sslQuorum=true", flags: "--member-tls-cert=c.pem"},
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
		s, _, err := parse(t, "clientPort=2181\n"+c.lines, strings.Fields(c.flags)...)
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
	s, _, err := parse(t, "secureClientPort=2281\nssl.keyStore.location=k.pem\n")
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
