package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/unicode"

	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/text/textfile"
)

// runCheck runs "strata serve --check" on a configuration file with the given text, and checks that
// it creates no files.
func runCheck(t *testing.T, text string, args ...string) (code int, stdout, stderr string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "strata.conf")
	write(t, file, text)
	t.Chdir(t.TempDir())
	code, stdout, stderr = runStrata(append([]string{"serve", "--check", "--config", file},
		args...)...)
	if left, err := os.ReadDir("."); err != nil || len(left) != 0 {
		t.Errorf("files after --check = %v, %v, want none", left, err)
	}
	return code, stdout, stderr
}

const memberYAML = "# größer\nname: one\nenforce-quota: true\ndisk-reserve: 1073741824\n" +
	"route: [\"/services=eventual\", \"/config=readonly,max-staleness=30s\"]\ntick: 500ms\n" +
	"admin-hosts: [\"yes\", \"1\"]\n"

// The output of --check is itself a configuration file with the same settings.
func TestCheckFlagPrintsSameSettingsForEveryFileEncoding(t *testing.T) {
	code, printed, stderr := runCheck(t, memberYAML)
	if code != 0 || stderr != "" {
		t.Fatalf("--check: exit %d, stderr %q, want 0 and no errors", code, stderr)
	}
	for _, want := range []string{"name: one\n", "tick: 500ms\n", "max-session-timeout: 10s\n",
		"disk-deadline: 0s # 500ms, 2.5 heartbeats\n",
		"disk-reserve: 1073741824\n", "zk-listen: 127.0.0.1:2181\n", "  - /services=eventual\n"} {
		if !strings.Contains(printed, want) {
			t.Errorf("the output lacks %q: %s", want, printed)
		}
	}
	if code, again, stderr := runCheck(t, printed); code != 0 || again != printed {
		t.Errorf("--check of its own output: exit %d, %s%s\nwant\n%s", code, stderr, again, printed)
	}
	for name, text := range map[string]string{
		"alternative spellings": strings.NewReplacer("true", "yes", "1073741824",
			"1GiB").Replace(memberYAML),
		"CRLF": strings.ReplaceAll(memberYAML, "\n",
			"\r\n"), "CR": strings.ReplaceAll(memberYAML,
			"\n", "\r"),
		"a byte-order mark": "\ufeff" + memberYAML, "UTF-16, little": utf16(t, unicode.LittleEndian),
		"UTF-16, big": utf16(t, unicode.BigEndian),
	} {
		if code, got, stderr := runCheck(t, text); code != 0 || got != printed {
			t.Errorf("%s: exit %d, %s%s, want the same settings", name, code, stderr, got)
		}
	}
}

func utf16(t *testing.T, e unicode.Endianness) string {
	t.Helper()
	text, err := unicode.UTF16(e, unicode.UseBOM).NewEncoder().String(memberYAML)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestCheckAcceptsLatin1ZooCfgAndEmptyFile(t *testing.T) {
	const text = "\ufeff# Zoo\ntickTime=2000\ninitLimit=10\ndataDir=/tmp/gr\xf6\xdfer\n" +
		"clientPort=2181\n"
	code, stdout, stderr := runCheck(t, strings.TrimPrefix(text, "\ufeff"))
	stdout = strings.NewReplacer(`\\`, "/", `"`, "").Replace(stdout) // a Windows path is quoted
	if code != 0 || !strings.Contains(stdout, "data-dir: /tmp/größer/strata\n") ||
		!strings.Contains(stderr, "initLimit") || strings.Count(stderr, "\n") != 1 {
		t.Errorf("zoo.cfg: exit %d, %s%s, want 0 with one warning about initLimit",
			code, stderr, stdout)
	}
	if code, stdout, stderr := runCheck(t, ""); code != 0 ||
		!strings.Contains(stderr, "contains no settings") || stdout == "" {
		t.Errorf("empty file: exit %d, %s, want 0 with a warning", code, stderr)
	}
}

func TestCheckReportsEveryErrorOnItsOwnLine(t *testing.T) {
	for text, want := range map[string][]string{
		"name = one\nbind = 127.0.0.1:1\n": {":1: name: this is a Strata setting, not a zoo.cfg key: write \"name: one\"", ":2: bind"},
		"Name: one\nzk_listen: x\ndataDir: y\n": {
			`:1: unknown key "Name": the correct spelling is "name"`,
			`:2: unknown key "zk_listen": the correct spelling is "zk-listen"`, `"data-dir"`},
		"clientport=2181\nTICKTIME=1\n": {":1: clientport: unknown key: the correct spelling is clientPort", ":2: TICKTIME"},
		"# x\ntickTime=2000 # two\nclientPort=x\n" +
			"dataDir=/a # data\n": {":2: tickTime: \"2000 # two\" is not a number of milliseconds (a comment needs a line of its own)", ":4: dataDir",
			":3: clientPort: invalid port \"x\""},
		"tickTime=2000\nenforceQuota=yes\n" +
			"sessionRequireClientSASLAuth=1\n": {":2: enforceQuota: \"yes\": want true or false",
			":3: sessionRequireClientSASLAuth: \"1\": want true or false"},
		"foo = bar\n":                         {"contains no supported keys"},
		"just words\n":                        {"line 1: want lines of KEY: VALUE"},
		"name: \xfcber\n":                     {"line 1: the byte 0xfc is not valid UTF-8"},
		"n\x00a\x00m\x00e\x00:\x00 \x00x\x00": {"line 1: found a NUL byte"},
		"tick: 2000\ndisk-reserve: much\nenforce-quota: maybe\n" +
			"bootstrap-expect: three\n": {`:1: tick: "2000": want a duration with a unit`,
			":2: disk-reserve: \"much\": want a size in bytes", ":3: enforce-quota: \"maybe\": want true or false", ":4: bootstrap-expect: \"three\": want an integer"},
		"tick: 0s\nbind: here\nrole: boss\nkey-file: /no/such\n" +
			"tls-key: x\n": {"--role \"boss\"", "--tick 0s", "--tls-cert, --tls-key",
			"--bind \"here\""},
		"bind: 10.0.0.1:7400\nsasl-users: /no/such/users\n": {"--sasl-users",
			"--bind 10.0.0.1:7400: other machines"},
	} {
		code, stdout, stderr := runCheck(t, text)
		if lines := strings.Count(stderr, "\n"); code != 1 || stdout != "" || lines != len(want) {
			t.Errorf("%q: exit %d, %d lines, want %d: %s%s", text, code, lines, len(want),
				stderr, stdout)
		}
		for _, w := range want {
			if !strings.Contains(stderr, w) {
				t.Errorf("%q: stderr lacks %q: %s", text, w, stderr)
			}
		}
	}
}

func TestUnknownCommandsAndArgumentsGetSuggestions(t *testing.T) {
	for want, args := range map[string][]string{
		"zkCli.sh": {"listquota", "/x"}, "strata acl get": {"getAcl", "/x"},
		"strata rm -r PATH": {"deleteall", "/x"},
		`strata set PATH`:   {"put", "/x", "1"}, `"strata serve"`: {"start"}, "SIGTERM": {"stop"},
		"--help": {"frobnicate"}, `"strata status"`: {"staus"},
		"strata backup FILE": {"backup"}, `unexpected argument "b"`: {"backup", "a", "b"},
		"--config":                      {"serve", "zoo.cfg"},
		"demote, list, promote, remove": {"members", "delete", "x"},
	} {
		expectFailure(t, []string{want}, args...)
	}
	if code, stdout, _ := runStrata("--version"); code != 0 || stdout != versionLine()+"\n" {
		t.Errorf("--version: exit %d, %q, want 0 and %q", code, stdout, versionLine())
	}
}

func FuzzConfigFile(f *testing.F) {
	f.Add([]byte(memberYAML))
	f.Add([]byte("\xff\xfen\x00a\x00m\x00e\x00:\x00"))
	f.Add([]byte("tickTime=2000\ndataDir=/gr\xf6\xdfer # x\n"))
	f.Add([]byte("a: &a [*a]\n<<: *a\n"))
	f.Fuzz(func(t *testing.T, src []byte) {
		src, err := textfile.Normalize(src)
		if err != nil || settings.IsZooCfg(src) { // FuzzZooCfg covers that format
			return
		}
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		s := new(settings.Member)
		s.Register(flags)
		if err := s.ReadYAML("strata.yaml", src, flags); err != nil &&
			slices.Contains([]string{"", "strata.yaml: "}, err.Error()) {
			t.Errorf("ReadYAML(%q) returned an error without a message", src)
		}
	})
}

func TestCheckFlagReportsMissingJoinOfRunningMember(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	one := startMember(t, "one", dir, joinable)
	two := startMember(t, "two", t.TempDir(), "--join", one.addrs["members"])
	polltest.Until(t, "two is a voter", 20*time.Millisecond, time.Minute, func() bool {
		_, out, _ := runStrata("members", "--admin", one.addrs["admin"])
		return strings.Count(out, "voter") == 2
	})
	all := one.addrs["members"] + "," + two.addrs["members"]
	for name, c := range map[string]struct {
		flags  []string
		code   int
		stderr string
	}{
		"no join":     {nil, 1, "--join " + all},
		"insecure":    {[]string{"--insecure-members"}, 1, "--join " + all},
		"own address": {[]string{"--name", "one", "--join", "127.0.0.1:7400"}, 0, "second cluster"},
		"all members": {[]string{"--name", "one", "--join", all}, 0, ""},
		"wrong name":  {[]string{"--name", "two"}, 1, `created by member "one"`},
		"no name":     {[]string{"--join", all}, 1, `created by member "one"`},
	} {
		code, _, stderr := runStrata(append([]string{"serve", "--check", "--data-dir", dir}, c.flags...)...)
		if code != c.code || !strings.Contains(stderr, c.stderr) || c.stderr == "" && stderr != "" {
			t.Errorf("%s: --check: exit %d, stderr %q, want %d and %q", name, code, stderr, c.code, c.stderr)
		}
	}
}

func TestCheckFlagWarnsOfUnreadableDataDirectory(t *testing.T) {
	dir := t.TempDir()
	// Reading this segment fails even for root.
	if err := os.MkdirAll(filepath.Join(dir, "strong/log/00000000000000000001-0000000000000000.wal"), 0o700); err != nil {
		t.Fatal(err)
	}
	code, _, stderr := runStrata("serve", "--check", "--data-dir", dir)
	if want := "whether this member needs --join"; code != 0 || !strings.Contains(stderr, want) {
		t.Errorf("--check: exit %d, stderr %q, want 0 and %q", code, stderr, want)
	}
}
