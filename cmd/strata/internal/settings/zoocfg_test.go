package settings

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
)

const zooCfg = `# The number of milliseconds of each tick
tickTime=500
initLimit=10
syncLimit=5
dataDir=DIR
clientPort=2191
maxClientCnxns=60
maxSessionTimeout=60000
autopurge.purgeInterval = 1
admin.serverPort=8090
jute.maxbuffer=0x3fffff
znode.container.checkIntervalMs=250
enforceQuota=true
reconfigEnabled=true
server.1=10.0.0.1:2888:3888
server.2=[fd00::2]:2888:3888:participant;2181
server.3=zk3.example.com:2888:3888
server.4=10.0.0.4:2888:3888:observer;0.0.0.0:2181
`

// zooDir returns a ZooKeeper data directory with the given myid.
func zooDir(t *testing.T, myid string) string {
	t.Helper()
	dir := t.TempDir()
	if myid != "" {
		if err := os.WriteFile(filepath.Join(dir, "myid"), []byte(myid+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestZooCfgOfEnsembleIsTranslated(t *testing.T) {
	dir := zooDir(t, "2")
	s, routes, err := parse(t, strings.Replace(zooCfg, "DIR", dir, 1), "--log-level", "warn")
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != "server.2" || s.DataDir != filepath.Join(dir, "strata") ||
		s.Bind != "[fd00::2]:2888" || s.bootstrapExpect != 3 || s.role != string(coord.Voter) ||
		!slices.Equal(s.join, []string{"10.0.0.1:2888", "[fd00::2]:2888", "zk3.example.com:2888"}) {
		t.Errorf("settings = %+v, want server.2 as one of three voters", s)
	}
	if s.listeners.ZKListen != ":2191" || s.listeners.AdminListen != "127.0.0.1:8090" ||
		s.tick != 500*time.Millisecond || s.minSession != time.Second ||
		s.maxSession != time.Minute ||
		s.listeners.ZK.MaxFrame != 0x3fffff || s.listeners.ZK.MaxPerAddress != 60 ||
		s.containerCheck != 250*time.Millisecond || !s.enforceQuota || !s.listeners.ZK.Reconfig {
		t.Errorf("settings = %+v, want the file's listeners, timeouts and limits", s)
	}
	if !slices.Equal(routes, []coord.Route{{Prefix: "/", Tier: coord.TierStrong}}) {
		t.Errorf("routes = %v, want only / on the strong tier", routes)
	}
	if len(s.Notes) != 1 || !strings.HasSuffix(s.Notes[0],
		": initLimit syncLimit autopurge.purgeInterval") {
		t.Errorf("notes = %q, want one that lists the ignored keys", s.Notes)
	}

	s, routes, err = parse(t, strings.Replace(zooCfg, "DIR", zooDir(t, "4"), 1), "--name", "four",
		"--route", "/s=eventual", "--tick", "1s")
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != "four" || s.role != string(coord.Replica) || s.tick != time.Second ||
		len(routes) != 2 {
		t.Errorf("observer with flags: settings = %+v, routes = %v, want a replica with the flags' values",
			s, routes)
	}
}

func TestStandaloneZooCfgIsTranslated(t *testing.T) {
	s, _, err := parse(t, "clientPort=2181\nclientPortAddress=127.0.0.1\n"+
		"admin.enableServer=false\ndataDir=/var/lib/zookeeper\n")
	if err != nil {
		t.Fatal(err)
	}
	if s.bootstrapExpect != 1 || len(s.join) != 0 || s.listeners.ZKListen != "127.0.0.1:2181" ||
		s.listeners.AdminListen != "" || filepath.ToSlash(s.DataDir) != "/var/lib/zookeeper/strata" ||
		len(s.Notes) != 0 {
		t.Errorf("settings = %+v, want a single member without an admin listener", s)
	}
}

func TestZooCfgReadsServersFromDynamicConfigFile(t *testing.T) {
	dir := zooDir(t, "1")
	dynamic := filepath.Join(dir, "zoo.cfg.dynamic")
	if err := os.WriteFile(dynamic,
		[]byte("server.1=127.0.0.1:2888:3888:participant;0.0.0.0:2182\nversion=100000000\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	s, _, err := parse(t, "dataDir="+dir+"\ndynamicConfigFile="+dynamic+"\n")
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != "server.1" || s.listeners.ZKListen != "0.0.0.0:2182" || s.bootstrapExpect != 1 ||
		len(s.Notes) != 0 {
		t.Errorf("settings = %+v, want server.1 with the dynamic file's client address", s)
	}
}

func TestZooCfgErrorsNameTheKey(t *testing.T) {
	for _, c := range []struct {
		name, file string
		want       []string
	}{
		{"number", "tickTime=two\n", []string{"strata.yaml", "tickTime", `"two"`}},
		{"flag's range", "tickTime=2000\nmaxClientCnxns=-3\n",
			[]string{"--max-client-connections"}},
		{"server", "dataDir=DIR\nserver.1=here\n", []string{"server.1=here", "HOST:PORT:PORT"}},
		{"server's id", "dataDir=DIR\nserver.one=10.0.0.1:1:2\n", []string{`"one"`}},
		{"role", "dataDir=DIR\nserver.1=10.0.0.1:1:2:leader\n", []string{`"leader"`}},
		{"client's port", "dataDir=DIR\nserver.1=10.0.0.1:1:2;clients\n",
			[]string{`"clients"`, "port"}},
		{"myid without a server line", "dataDir=DIR\nserver.1=10.0.0.1:1:2\n",
			[]string{"myid", "7", "server.7"}},
		{"no myid", "dataDir=/does/not/exist\nserver.1=10.0.0.1:1:2\n", []string{"myid"}},
		{"no dynamic file", "dynamicConfigFile=/does/not/exist\n", []string{"dynamicConfigFile",
			"/does/not/exist"}},
	} {
		_, _, err := parse(t, strings.Replace(c.file, "DIR", zooDir(t, "7"), 1))
		if err == nil {
			t.Errorf("%s: parse() = nil, want an error", c.name)
			continue
		}
		for _, w := range c.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: error %q lacks %q", c.name, err, w)
			}
		}
	}
}

func TestZooCfgKeysMapToExistingFlags(t *testing.T) {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	new(Member).Register(flags)
	for i, r := range zooRules {
		if r.flag != "" && flags.Lookup(r.flag) == nil {
			t.Errorf("%s: there is no flag --%s", r.keys, r.flag)
		}
		for key := range strings.FieldsSeq(r.keys) {
			if ruleFor(key) != &zooRules[i] {
				t.Errorf("%s is shadowed by an earlier rule", key)
			}
		}
	}
	for _, name := range []string{"zk-tls-listen", "tls-cert", "tls-key"} {
		if flags.Lookup(name) == nil {
			t.Errorf("there is no flag --%s", name)
		}
	}
}

func TestIsZooCfgDetectsFormat(t *testing.T) {
	for text, want := range map[string]bool{
		"": false, "# a=b\n": false, "name: one\n": false, "route: [\"/a=strong\"]\n": false,
		"tickTime=2000\n":                true,
		"\n! comment\n dataDir = /x:y\n": true, "server.1=a:1:2\n": true, "just words\n": false,
		"=x": false, "tickTime: 2000\ndataDir: /x\n": true, "tickTime 2000\ndataDir\t/x\n": true,
		"dataDir: /x\n": false, "tickTime: 2000\ndataDir: /x\nname: one\n": false,
	} {
		if IsZooCfg([]byte(text)) != want {
			t.Errorf("IsZooCfg(%q) = %t, want %t", text, !want, want)
		}
	}
}

func FuzzZooCfg(f *testing.F) {
	f.Add(zooCfg)
	f.Add("server.1=[::1]:1:2:observer;[::1]:3\ndataDir=x\n")
	f.Add("dynamicConfigFile=\nssl.keyStore.location=a.pem\n")
	f.Fuzz(func(t *testing.T, text string) {
		if strings.Contains(text, zooDynamicFile) || strings.Contains(text, "quorumListen") ||
			!IsZooCfg([]byte(text)) {
			return
		}
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		new(Member).Register(flags)
		if z, err := readZooCfg("zoo.cfg", []byte(text), flags); err == nil {
			(&Member{zoo: z}).classifyZooKeys()
		}
	})
}

func TestZooCfgKeepsRequiredAuthentication(t *testing.T) {
	for text, want := range map[string][]string{
		"": nil, "enforce.auth.schemes=sasl\n": nil, "sessionRequireClientSASLAuth=false\n": nil,
		"sessionRequireClientSASLAuth=true\n":                             {"sasl"},
		"enforce.auth.enabled=true\nenforce.auth.schemes=digest,sasl\n":   {"digest", "sasl"},
		"sessionRequireClientSASLAuth=true\nenforce.auth.enabled=false\n": {"sasl"},
	} {
		s, _, err := parse(t, "tickTime=2000\n"+text, "--sasl-users", "users.yaml")
		if err != nil || !slices.Equal(s.listeners.ZK.EnforceAuthSchemes, want) {
			t.Errorf("%q: EnforceAuthSchemes = %q, %v, want %q",
				text, s.listeners.ZK.EnforceAuthSchemes, err, want)
		}
	}
	for text, want := range map[string]string{
		"enforce.auth.enabled=true\n":         "lists no scheme",
		"sessionRequireClientSASLAuth=true\n": "--sasl-users",
	} {
		if _, _, err := parse(t, "tickTime=2000\n"+text); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

func TestZooCfgAdminServerKeysAreTranslated(t *testing.T) {
	for text, want := range map[string]string{
		"admin.serverPort=8090\n":                              "127.0.0.1:8090",
		"admin.serverAddress=10.0.0.1\n":                       "10.0.0.1:8080",
		"admin.serverAddress=0.0.0.0\nadmin.serverPort=8090\n": "0.0.0.0:8090",
		"tickTime=2000\n":                                      "127.0.0.1:8080",
	} {
		if s, _, err := parse(t, text); err != nil || s.listeners.AdminListen != want ||
			!s.backup ||
			!s.restore {
			t.Errorf("%q: AdminListen = %q, %v, want %q with backup and restore enabled",
				text, s.listeners.AdminListen, err, want)
		}
	}
	s, _, err := parse(t, "admin.restore.enabled=false\nadmin.snapshot.enabled=false\n")
	if err != nil || s.backup || s.restore || len(s.Notes) != 0 {
		t.Errorf("settings = %+v, %v, want backup and restore disabled", s, err)
	}
}
