package settings

import (
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/migration"
	"github.com/strata-coord/strata/internal/testkit/platform"
)

// sampleValues has a valid value for every setting, and text that YAML could reinterpret.
var sampleValues = []string{
	"", "true", "false", "7", "-1", "90s", "1d12h", "1500ns", "1.5GiB", "off", "warn+2", "HUP",
	"/a=b", "0640", "0o640", "640", "0x1F", "1_000", "+1", "1e3", "1.10", "12:30", "0:0", ".inf",
	"2001-01-02", "yes", "No", "True", "null", "~", "*", "*a", "&a", "!a", "!!str a", "<<", "? a",
	"- a", "-", "---", "a: b", "a:", "a #b", "#a", "[a]", "[::1]:80", "{a}", "a,b", "|", ">", "%a",
	"@a", "`a`", "'a'", `"a"`, `a\n`, `a\`, " a ", "\ta", "a\nb", "a\n", "a\r\nb", "größer\u2028",
	"|\n      a\n       b\n", ">-\n      a\n      b",
}

// printable is a Member or an Agent.
type printable interface {
	Register(*pflag.FlagSet)
	ReadYAML(path string, src []byte, flags *pflag.FlagSet) error
	Check(flags *pflag.FlagSet, stdout, stderr io.Writer) error
	print(io.Writer, *pflag.FlagSet) error
}

// command is the settings of one command, with their flags.
type command struct {
	printable
	flags *pflag.FlagSet
}

func newCommand(name string) command {
	c := command{new(Member), pflag.NewFlagSet(name, pflag.ContinueOnError)}
	if name == "agent" {
		c.printable = new(Agent)
	}
	c.Register(c.flags)
	return c
}

// values describes the fields that the flags have set, without using the flags' own formatting.
func (c command) values() string {
	var common *Common
	var all any
	switch s := c.printable.(type) {
	case *Member:
		copied := *s
		copied.routesGiven, copied.timeoutsGiven = false, false
		common, all = &copied.Common, &copied
	case *Agent:
		copied := *s
		copied.Cluster = cli.ClusterClient{Members: s.Cluster.Members, TLS: s.Cluster.TLS}
		common, all = &copied.Common, &copied
	}
	var sets []SyncFlags
	for _, set := range common.Sync {
		sets = append(sets, set.SyncFlags)
	}
	common.file, common.Sync = yamlFile{}, nil
	// A list has the same meaning whether it is nil or empty, once it has been completed.
	return strings.ReplaceAll(fmt.Sprintf("%#v %#v", all, sets), "[]string{}", "[]string(nil)")
}

// expectRoundTrip prints the settings of c without validating them, and reads them back.
func (c command) expectRoundTrip(t *testing.T, desc string) {
	t.Helper()
	if s, ok := c.printable.(*Member); ok {
		s.recordGiven(c.flags)
	}
	var printed strings.Builder
	if err := c.print(&printed, c.flags); err != nil {
		t.Fatal(err)
	}
	again := newCommand(c.flags.Name())
	if err := again.ReadYAML("printed", []byte(printed.String()), again.flags); err != nil {
		t.Fatalf("%s: read the printed settings: %v\n%s", desc, err, &printed)
	}
	if got, want := again.values(), c.values(); got != want {
		t.Fatalf("%s: the printed settings mean\n%s\nwant\n%s\nprinted:\n%s", desc, got, want, &printed)
	}
}

// untested returns the keys among flags, with their defaults.
func untested(flags *pflag.FlagSet) map[string]string {
	defaults := make(map[string]string)
	flags.VisitAll(func(f *pflag.Flag) {
		if isKey(f) {
			defaults[f.Name] = f.Value.String()
		}
	})
	return defaults
}

func TestEveryPrintedSettingIsReadBackUnchanged(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, name := range []string{"serve", "agent"} {
		all := untested(newCommand(name).flags)
		delete(all, trustHashesFlag) // accepted only with its default, and never printed
		left := maps.Clone(all)
		delete(left, "services") // has no flag; see TestPrintedServicesAreReadBackUnchanged
		if platform.Windows {
			delete(left, "sync") // file sync needs Unix
		}
		for _, value := range sampleValues {
			if checkBackslashes(runtime.GOOS, []string{value}) != nil {
				continue // on Windows, a file cannot specify control characters
			}
			c, scratch := newCommand(name), newCommand(name)
			for key, unset := range all {
				f := c.flags.Lookup(key)
				if scratch.flags.Set(key, value) != nil {
					continue // a failed Set may change the value
				}
				c.flags.Set(key, value)
				if f.Value.String() != unset {
					delete(left, key)
				}
			}
			c.flags.Set("sync", "/b="+value)
			c.expectRoundTrip(t, fmt.Sprintf("%s with %q", name, value))
		}
		for key := range left {
			t.Errorf("%s --%s accepts none of sampleValues: add a valid value", name, key)
		}
	}
}

// readSync returns the entries of a file that has only the key sync, and their printed form.
func readSync(file string) (sets []SyncFlags, printed string, err error) {
	s, flags := new(Common), pflag.NewFlagSet("sync", pflag.ContinueOnError)
	s.registerReloadable(flags)
	err = s.ReadYAML("file", []byte(file), flags)
	for _, set := range s.Sync {
		sets = append(sets, set.SyncFlags)
	}
	return sets, s.formatFlag(flags.Lookup("sync"), ""), err
}

func TestEveryPrintedSyncOptionIsReadBackUnchanged(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Chdir(t.TempDir())
	options := pflag.NewFlagSet("sync", pflag.ContinueOnError)
	new(SyncFlags).Register(options)
	options.VisitAll(func(f *pflag.Flag) {
		tested := false
		for _, value := range sampleValues {
			for _, scalar := range []string{value, fmt.Sprintf("%q", value)} {
				keys := map[string]string{"signal": "HUP", "pid-file": "p"}
				keys[f.Name] = scalar
				file := "sync:\n  - files: [/a=b, '/c=d: e']\n"
				for key, text := range keys {
					file += fmt.Sprintf("    %s: %s\n", key, text)
				}
				want, printed, err := readSync(file)
				if err != nil {
					continue
				}
				tested = tested || value != ""
				if got, _, err := readSync(printed); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("%s\nis printed as\n%s\nwhich means %+v, %v\nwant %+v",
						file, printed, got, err, want)
				}
			}
		}
		if !tested {
			t.Errorf("the sync option %s accepts none of sampleValues: add a valid value", f.Name)
		}
	})
}

// check runs --check on a file and flags, and returns the settings and their printed form.
func check(t *testing.T, name, file string, args ...string) (command, string) {
	t.Helper()
	c := newCommand(name)
	if err := c.flags.Parse(append(args, "--config", tempFile(t, file))); err != nil {
		t.Fatal(err)
	}
	var stdout, stderr strings.Builder
	if err := c.Check(c.flags, &stdout, &stderr); err != nil {
		t.Fatalf("%s --check %q: %v: %s\nfile:\n%s", name, args, err, &stderr, file)
	}
	return c, stdout.String()
}

// effects returns the configurations that validated settings produce.
func (c command) effects(t *testing.T) map[string]any {
	t.Helper()
	if s, ok := c.printable.(*Agent); ok {
		cfg, err := s.AgentConfig()
		if err != nil {
			t.Fatal(err)
		}
		return map[string]any{"agent": cfg, "server": s.ServerConfig()}
	}
	s := c.printable.(*Member)
	routes, err := parseRoutes(s.routes)
	if err != nil {
		t.Fatal(err)
	}
	node := s.NodeConfig(routes)
	if hasMemberData(s.DataDir) {
		node.InitialRoutes = nil
	}
	return map[string]any{"node": node, "server": s.MemberServerConfig()}
}

func TestPrintedSettingsHaveSameEffect(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, dir := range []string{"old", "marked", "migrated"} {
		storeMember(t, mkdir(t, dir))
	}
	markDir(t, "marked")
	if err := os.WriteFile(filepath.Join("migrated", migration.MarkerFile), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	const zooCfg = "clientPort=2181\ntickTime=500\n"
	for desc, x := range map[string]struct {
		name, file string
		args       []string
	}{
		"member's defaults":      {"serve", "", nil},
		"agent's defaults":       {"agent", "", nil},
		"explicit trust":         {"serve", "trust-loopback: true", nil},
		"explicit distrust":      {"serve", "trust-loopback: false", nil},
		"member's marked dir":    {"serve", "data-dir: marked", nil},
		"agent's marked dir":     {"agent", "dir: marked", nil},
		"super user":             {"serve", "super-user: x509:CN=admin", nil},
		"explicit defaults":      {"serve", "tick: 2s\nroute: [" + `"` + strings.Join(defaultRoutes, `","`) + `"]`, nil},
		"no four-letter words":   {"serve", "", []string{"--four-letter-words="}},
		"member's buffers":       {"serve", "", []string{"--client-memory=200MiB"}},
		"agent's buffers":        {"agent", "", []string{"--client-memory=200MiB", "--mirror-bytes=99MiB"}},
		"zoo.cfg, with data":     {"serve", zooCfg, []string{"--data-dir=old", "--insecure-members"}},
		"zoo.cfg, marked member": {"serve", zooCfg, []string{"--data-dir=marked"}},
		"zoo.cfg, migrated":      {"serve", zooCfg + "admin.enableServer=false", []string{"--data-dir=migrated"}},
	} {
		t.Run(desc, func(t *testing.T) {
			t.Setenv("GOMEMLIMIT", "1GiB")
			_, printed := check(t, x.name, x.file, x.args...)
			t.Setenv("GOMEMLIMIT", "160MiB") // the process may run under another limit
			original, _ := check(t, x.name, x.file, x.args...)
			again, _ := check(t, x.name, printed)
			got := again.effects(t)
			for part, want := range original.effects(t) {
				if !reflect.DeepEqual(got[part], want) {
					t.Errorf("%s = %+v\nwant %+v\nprinted:\n%s", part, got[part], want, printed)
				}
			}
		})
	}
}

// Only a zoo.cfg implies these defaults, so the printed file must set them.
func TestPrintedZooCfgKeepsProtectionsOfNewMember(t *testing.T) {
	t.Chdir(t.TempDir())
	_, printed := check(t, "serve", "clientPort=2181\n")
	for _, want := range []string{"\nroute:\n  - /=strong\n", "\ntrust-loopback: false # if set"} {
		if !strings.Contains(printed, want) {
			t.Errorf("the output lacks %q:\n%s", want, printed)
		}
	}
}

func TestPrintedZooCfgKeepsRoutesOfExistingMemberAsComment(t *testing.T) {
	t.Chdir(t.TempDir())
	storeMember(t, mkdir(t, "old"))
	_, printed := check(t, "serve", "clientPort=2181\n", "--data-dir=old")
	if want := "\n# route:\n#   - /=strong\n"; !strings.Contains(printed, want) {
		t.Errorf("the output lacks %q:\n%s", want, printed)
	}
}

func TestOnlyEmptyFlagDisablesFourLetterWords(t *testing.T) {
	t.Chdir(t.TempDir())
	for arg, want := range map[string]string{
		"--name=one": "[]\n", "--four-letter-words=": "\n  - srvr\n",
	} {
		_, printed := check(t, "serve", "", arg)
		if _, got, _ := strings.Cut(printed, "four-letter-words:"); !strings.HasPrefix(strings.TrimLeft(got, " "), want) {
			t.Errorf("%s: the four-letter words are not %q:\n%s", arg, want, printed)
		}
	}
}

func TestPrintedAgentSettingsIncludeEnvironment(t *testing.T) {
	t.Chdir(t.TempDir())
	ca, err := certs.NewFolder("ca", certs.Year, nil)
	if err == nil {
		_, _, err = ca.Add(certs.Holder{Name: "web"}, certs.Year)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("STRATA_TLS_DIR", "ca/web")
	t.Setenv("STRATA_MEMBERS", "127.0.0.1:7401")
	original, printed := check(t, "agent", "")
	want := original.effects(t)
	for _, name := range []string{"STRATA_TLS_DIR", "STRATA_MEMBERS"} {
		t.Setenv(name, "")
	}
	again, _ := check(t, "agent", printed)
	if got := again.effects(t); !reflect.DeepEqual(got, want) {
		t.Errorf("without the environment, the printed settings mean %+v\nwant %+v", got, want)
	}
}

func TestCheckPrintsNoSecret(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	const secret = "secret" // also the password of the stores
	zooCfg := "secureClientPort=2281\ndataDir=/no/such\nssl.keyStore.location=testdata/keys.jks\n" +
		"ssl.trustStore.location=testdata/trust.jks\nssl.keyStore.password=secret\n"
	_, member := check(t, "serve", zooCfg+"ssl.trustStore.password=secret\n",
		"--sasl-users", tempFile(t, "ann: "+secret))
	t.Chdir(t.TempDir())
	_, agent := check(t, "agent",
		"sync:\n  - files: /a=b # secret\n    login: "+tempFile(t, "ann:"+secret))
	if printed := member + agent; strings.Contains(printed, secret) {
		t.Errorf("the output contains a password:\n%s", printed)
	}
	for _, key := range []string{"tls-key-password-file", "tls-ca-password-file"} {
		if want := key + `: "" # set this`; !strings.Contains(member, want) {
			t.Errorf("the output lacks %q:\n%s", want, member)
		}
	}
}

func TestUnappliedValueInSyncEntryIsRefused(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Chdir(t.TempDir())
	storeMember(t, mkdir(t, "old"))
	const file = "data-dir: old\nsync:\n  - files: [/a=b]\n    template: true\n    exec: "
	for _, command := range []string{"!ENV RELOAD", "*reload"} {
		if _, _, err := parse(t, file+command); err == nil || !strings.Contains(err.Error(), "sync: the YAML") {
			t.Errorf("Read with the command %s = %v, want an error about the YAML", command, err)
		}
	}
}

func TestSyncEntriesAreComparedByText(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	t.Chdir(t.TempDir())
	entry := func(mode string) *FileSet {
		c, _ := check(t, "agent", "sync: [{files: /a=b, mode: "+mode+"}]")
		return &c.printable.(*Agent).Sync[0]
	}
	if entry("0640").Equal(entry("416")) {
		t.Error("a reload would ignore a change of the mode from 0640 to 416")
	}
}
