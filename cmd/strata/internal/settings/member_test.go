package settings

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
)

func TestInconsistentAdminTLSFlagsAreRejected(t *testing.T) {
	for want, args := range map[string][]string{
		"set together":      {"--admin-tls-cert", "c"},
		"needs --admin-tls": {"--admin-tls-ca", "c", "--admin-users", "u"},
		"needs --admin-users": {"--admin-tls-ca", "c", "--admin-tls-cert", "c", "--admin-tls-key",
			"k"},
		"--admin-listen": {"--admin-users", "u", "--admin-listen", ""},
	} {
		if _, _, err := parse(t, "", args...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parse(%q) = %v, want %q", args, err, want)
		}
	}
}

func TestClientTLSAndAuthFlagsAreValidated(t *testing.T) {
	const super = "super:xQJmxLMiHGwaqBvst5y6rkB6HQs="
	tls := []string{"--zk-tls-listen", "127.0.0.1:0", "--tls-cert", "c", "--tls-key", "k"}
	for _, c := range []struct {
		args []string
		auth string // the expected client certificate mode
		want string // a substring of the error; empty if the flags are valid
	}{
		{nil, "none", ""},
		{tls, "none", ""},
		{append(tls, "--tls-ca", "a"), "need", ""},
		{append(tls, "--tls-ca", "a", "--tls-client-auth", "want"), "want", ""},
		{append(tls, "--tls-ca", "a", "--tls-client-auth", "none"), "none", ""},
		{append(tls, "--tls-ca", "a", "--x509-super-user", "CN=a"), "need", ""},
		{append(tls, "--zk-listen", ""), "none", ""},
		{append(tls[2:], "--zk-port-unification", "--super-digest", super), "none", ""},
		{tls[:2], "", "need --tls-cert and --tls-key"},
		{tls[:4], "", "need --tls-cert and --tls-key"},
		{tls[2:], "", "--zk-tls-listen or --zk-port-unification"},
		{append(tls[2:], "--zk-port-unification", "--zk-listen", ""), "", "needs --zk-listen"},
		{append(tls, "--tls-client-auth", "need"), "", "needs --tls-ca"},
		{append(tls, "--tls-client-auth", "maybe"), "", `"maybe"`},
		{append(tls, "--x509-super-user", "CN=a"), "", "--tls-ca"},
		{append(tls[2:], "--zk-tls-listen", "2281"), "", "HOST:PORT"},
		{[]string{"--sasl-users", "u", "--sasl-super-user", "a", "--enforce-auth-schemes",
			"sasl,digest"}, "none", ""},
		{append(tls, "--tls-ca", "a", "--enforce-auth-schemes", "x509"), "need", ""},
		{[]string{"--sasl-super-user", "a"}, "", "--sasl-users"},
		{[]string{"--enforce-auth-schemes", "sasl"}, "", "--sasl-users"},
		{[]string{"--enforce-auth-schemes", "x509"}, "", "--tls-ca"},
		{[]string{"--enforce-auth-schemes", "ip"}, "", `"ip"`},
		{[]string{"--super-digest", "super:secret"}, "", "--super-digest"},
		{[]string{"--super-digest", strings.TrimPrefix(super, "super:")}, "", "openssl sha1"},
	} {
		s, _, err := parse(t, "", c.args...)
		switch {
		case c.want == "" && (err != nil || s.listeners.ZK.ClientAuth != c.auth):
			t.Errorf("parse(%q) = %v, ClientAuth = %q, want nil and %q",
				c.args, err, s.listeners.ZK.ClientAuth, c.auth)
		case c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)):
			t.Errorf("parse(%q) = %v, want %q", c.args, err, c.want)
		}
	}
}

func TestDefaultSettingsConfigureSingleVoterOnLoopback(t *testing.T) {
	s, routes, err := parse(t, "")
	if err != nil {
		t.Fatal(err)
	}
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != host || s.DataDir != "strata-data" || s.Bind != "127.0.0.1:7400" ||
		s.listeners.ZKListen != "127.0.0.1:2181" ||
		s.listeners.AdminListen != "127.0.0.1:8080" || s.bootstrapExpect != 1 ||
		s.role != string(coord.Voter) ||
		len(s.join) != 0 {
		t.Errorf("settings = %+v, want a single voter on the default loopback ports", s)
	}
	if s.tick != 2*time.Second || s.minSession != 4*time.Second || s.maxSession != 40*time.Second {
		t.Errorf("tick %v, session timeouts %v..%v; want 2s, 4s..40s", s.tick,
			s.minSession, s.maxSession)
	}
	const quarter = 90 * 24 * time.Hour
	want := []coord.Route{{Prefix: "/", Tier: coord.TierStrong},
		{Prefix: "/config", Tier: coord.TierReadonly, History: 100, HistoryAge: quarter},
		{Prefix: "/configs", Tier: coord.TierReadonly, History: 100, HistoryAge: quarter},
		{Prefix: "/locks", Tier: coord.TierStrong}, {Prefix: "/services", Tier: coord.TierEventual}}
	if !slices.Equal(routes, want) {
		t.Errorf("routes %v, want %v", routes, want)
	}
}

const memberFile = `# a member
name: two
data-dir: "/var/lib/strata"
bind: 10.0.0.2:7400
join: [10.0.0.1:7400, 10.0.0.2:7400]
bootstrap-expect: 2
role: voter
zk-listen: ""
admin-listen:
route:
  - /services=eventual
  - /config=readonly,max-staleness=30s
tick: 500ms
min-session-timeout: 2s
max-session-timeout: 1m
log-level: debug
`

func TestFlagsOverrideConfigurationFile(t *testing.T) {
	s, routes, err := parse(t, memberFile, "--name", "three", "--route", "/x=strong", "--tick=1s")
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != "three" || s.tick != time.Second ||
		!slices.Equal(routes, []coord.Route{{Prefix: "/x", Tier: coord.TierStrong}}) {
		t.Errorf("settings = %+v, routes = %v, want the flags' name, tick and routes", s, routes)
	}
	if s.DataDir != "/var/lib/strata" || s.Bind != "10.0.0.2:7400" || s.bootstrapExpect != 2 ||
		s.listeners.ZKListen != "" || s.listeners.AdminListen != "" ||
		s.minSession != 2*time.Second || s.maxSession != time.Minute ||
		!slices.Equal(s.join, []string{"10.0.0.1:7400", "10.0.0.2:7400"}) {
		t.Errorf("settings = %+v, want the file's other values", s)
	}
	s, routes, err = parse(t, strings.Replace(memberFile, "[10.0.0.1:7400, 10.0.0.2:7400]",
		"10.0.0.1:7400,10.0.0.2:7400", 1))
	if err != nil {
		t.Fatal(err)
	}
	if s.Name != "two" || len(s.join) != 2 || !slices.Contains(routes,
		coord.Route{Prefix: "/config", Tier: coord.TierReadonly,
			MaxStaleness: 30 * time.Second}) || len(routes) != 2 {
		t.Errorf("settings = %+v, routes = %v, want the file's name, two join addresses and two routes",
			s, routes)
	}
	if _, _, err = parse(t, "# nothing but a comment\n"); err != nil {
		t.Errorf("an empty file: %v", err)
	}
}

func TestInvalidSettingsAreNamedInErrors(t *testing.T) {
	for _, c := range []struct {
		name string
		file string
		args []string
		want []string
	}{
		{"unknown key", "name: one\nbnid: 10.0.0.1:7400\n", nil, []string{"strata.yaml:2:",
			`"bnid"`, `"bind"`}},
		{"unknown key without a similar one", "name: one\n\nsomething-else-entirely: 1\n", nil,
			[]string{"strata.yaml:3:", `"something-else-entirely"`, "zk-listen"}},
		{"config in the file", "config: other.yaml\n", nil, []string{"strata.yaml:1:", `"config"`}},
		{"bad value", "tick: soon\n", nil, []string{"strata.yaml:1:", "tick", `"soon"`}},
		{"list for a scalar", "name: [a, b]\n", nil, []string{"strata.yaml:1:", "name", "list"}},
		{"mapping for a scalar", "name:\n  first: a\n", nil, []string{"strata.yaml:1:", "name"}},
		{"not YAML", "name: [\n", nil, []string{"strata.yaml", "not YAML"}},
		{"a list", "- name\n", nil, []string{"strata.yaml", "KEY: VALUE"}},
		{"twice", "name: a\nname: b\n", nil, []string{"strata.yaml", "name"}},
		{"no file", "", []string{"--config", "does/not/exist.yaml"},
			[]string{"--config", "does/not/exist.yaml"}},
		{"unknown flag", "", []string{"--data", "x"}, []string{"unknown flag", "--data"}},
		{"role", "", []string{"--role", "agent"}, []string{"--role", "voter or replica"}},
		{"replica without join", "", []string{"--role", "replica"}, []string{"--join"}},
		{"replica that joins only itself", "", []string{"--role", "replica", "--join",
			"127.0.0.1:7400"}, []string{"--join"}},
		{"expect without join", "", []string{"--bootstrap-expect", "3"}, []string{"--join"}},
		{"bootstrap-expect of zero", "", []string{"--bootstrap-expect", "0"}, []string{"--bootstrap-expect"}},
		{"bind", "", []string{"--bind", "7400"}, []string{"--bind", "HOST:PORT"}},
		{"wildcard bind", "", []string{"--bind", "0.0.0.0:7400", "--join",
			"10.0.0.1:7400"}, []string{"--bind", "wildcard"}},
		{"join", "", []string{"--join", "10.0.0.1"}, []string{"--join", "HOST:PORT"}},
		{"zk-listen", "", []string{"--zk-listen", "2181"}, []string{"--zk-listen", "HOST:PORT"}},
		{"port out of range", "", []string{"--zk-listen", "127.0.0.1:70000"},
			[]string{"--zk-listen", "70000", "invalid port"}},
		{"name", "", []string{"--name", "a b"}, []string{"--name", "a b"}},
		{"tick", "", []string{"--tick", "0s"}, []string{"--tick"}},
		{"max-frame", "", []string{"--max-frame", "100"}, []string{"--max-frame", "1024"}},
		{"max-client-connections", "", []string{"--max-client-connections", "-1"},
			[]string{"--max-client-connections"}},
		{"session timeouts", "", []string{"--min-session-timeout", "1m"},
			[]string{"--min-session-timeout", "40s"}},
		{"route without tier", "", []string{"--route", "/a"}, []string{"--route", "PREFIX=TIER"}},
		{"route to an unknown tier", "", []string{"--route", "/a=weak"}, []string{`"weak"`, "eventual"}},
		{"relative route prefix", "", []string{"--route", "a=strong"}, []string{"slash"}},
		{"route with an empty component", "", []string{"--route", "/a/=strong"},
			[]string{"empty component"}},
		{"reserved route prefix", "", []string{"--route", "/zookeeper=eventual"},
			[]string{"/zookeeper"}},
		{"route twice", "", []string{"--route", "/a=strong", "--route", "/a=eventual"},
			[]string{"/a", "duplicate"}},
		{"staleness of another tier", "", []string{"--route", "/a=strong,max-staleness=1s"},
			[]string{"max-staleness", "readonly"}},
		{"history on the eventual tier", "", []string{"--route", "/a=eventual,history=5"},
			[]string{"history", "strong and readonly"}},
		{"a history that is too long", "", []string{"--route", "/a=strong,history=1000000"},
			[]string{"history=1000000", "10000"}},
		{"invalid history age", "", []string{"--route", "/a=strong,history=5,history-age=soon"},
			[]string{"history-age=soon", "90d"}},
		{"staleness without unit", "", []string{"--route", "/a=readonly,max-staleness=30"},
			[]string{"max-staleness=30", "duration"}},
		{"unknown route option", "", []string{"--route", "/a=readonly,fast"}, []string{`"fast"`}},
	} {
		_, _, err := parse(t, c.file, c.args...)
		if err == nil {
			t.Errorf("%s: parse() = nil, want an error", c.name)
			continue
		}
		for _, w := range c.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%s: %q does not name %q", c.name, err, w)
			}
		}
	}
}

func TestPrintRoutesShowsMaxStaleness(t *testing.T) {
	_, routes, err := parse(t, "", "--route", "/config=readonly,max-staleness=30s", "--route", "/=strong")
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if err := cli.PrintRoutes(&b, routes); err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(b.String()), "\n")
	if len(lines) != 3 || !strings.HasPrefix(lines[1], "/ ") ||
		!strings.HasPrefix(lines[2], "/config ") || !strings.HasSuffix(lines[2], "staleness 30s") {
		t.Errorf("PrintRoutes() = %s, want / and /config with its staleness", b.String())
	}
}

func TestNumberWithLeadingZeroIsDecimalInFile(t *testing.T) {
	s, _, err := parse(t, "max-agents: 0100\n", "--data-dir", t.TempDir())
	if err != nil || s.maxAgents != 100 {
		t.Errorf("max-agents = %d, %v; want 100", s.maxAgents, err)
	}
}
