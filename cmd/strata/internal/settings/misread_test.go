package settings

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/testkit/platform"
)

func expectNote(t *testing.T, file string, notes []string, want string) {
	t.Helper()
	if got := strings.Join(notes, "\n"); want == "" && got != "" || !strings.Contains(got, want) {
		t.Errorf("%q: warnings = %q, want %q", file, got, want)
	}
}

func mkdir(t *testing.T, dir string) string {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestMisreadDataDirIsKeptOnlyIfItHasData(t *testing.T) {
	platform.SkipOnWindows(t, "a directory cannot be named *")
	for file, old := range map[string]string{
		"data-dir: !!str data":            "!!str",
		"data-dir: &dir data":             "&",
		"name: &dir data\ndata-dir: *dir": "*",
	} {
		t.Chdir(t.TempDir())
		mkdir(t, old)
		expect := func(dir, note string, args ...string) {
			t.Helper()
			s, _, err := parse(t, file, args...)
			if err != nil || s.DataDir != dir {
				t.Fatalf("%q: data directory = %q, %v; want %q", file, s.DataDir, err, dir)
			}
			expectNote(t, file, s.Notes, note)
		}
		expect("data", "")
		storeMember(t, old)
		expect(old, "move that directory")
		expect("flag", "", "--data-dir", "flag")
	}
}

func TestDataDirWithoutItsTabIsKeptOnlyIfItHasTheData(t *testing.T) {
	platform.SkipOnWindows(t, "a directory's name cannot contain a tab")
	const file = "data-dir: da\tta"
	t.Chdir(t.TempDir())
	expect := func(dir, note string, args ...string) {
		t.Helper()
		s, _, err := parse(t, file, args...)
		if err != nil || s.DataDir != dir {
			t.Fatalf("data directory = %q, %v; want %q", s.DataDir, err, dir)
		}
		expectNote(t, file, s.Notes, note)
	}
	expect("da\tta", "")
	storeMember(t, mkdir(t, "data"))
	expect("data", "remove the tab")
	expect("da\tta", "", "--data-dir", "da\tta")
	storeMember(t, mkdir(t, "da\tta"))
	expect("da\tta", "")
}

func TestUnsupportedTagStopsMemberAndAgent(t *testing.T) {
	for _, hosts := range []string{"!ENV HOSTS", "!hosts", "*hosts"} {
		t.Chdir(t.TempDir())
		expectErrors := func(age string) {
			t.Helper()
			const want = ":2: admin-hosts: the YAML"
			_, _, err := parse(t, "data-dir: data\nadmin-hosts: "+hosts)
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: Read for a member %s = %v, want %q", hosts, age, err, want)
			}
			s, flags := new(Agent), pflag.NewFlagSet("agent", pflag.ContinueOnError)
			s.Register(flags)
			s.config = tempFile(t, "dir: data\nadmin-hosts: "+hosts)
			if err := s.Read(flags); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: Read for an agent %s = %v, want %q", hosts, age, err, want)
			}
		}
		expectErrors("without data")
		storeMember(t, mkdir(t, "data"))
		storeCache(t, "data")
		expectErrors("with data")
	}
}

// An error would make the operator correct the value, and the member would then start empty.
func TestUnsupportedTagOfDataDirIsKeptOnlyIfItHasData(t *testing.T) {
	const file = "data-dir: !ENV data"
	t.Chdir(t.TempDir())
	if _, _, err := parse(t, file); err == nil || !strings.Contains(err.Error(), "the YAML") {
		t.Errorf("Read for a new member = %v, want an error about the YAML", err)
	}
	storeMember(t, mkdir(t, "!ENV"))
	s, _, err := parse(t, file)
	if err != nil || s.DataDir != "!ENV" {
		t.Fatalf("data directory = %q, %v; want !ENV", s.DataDir, err)
	}
	expectNote(t, file, s.Notes, "move that directory")
}

// The default would trust all local users.
func TestUnsupportedTagNeverSelectsDefault(t *testing.T) {
	t.Chdir(t.TempDir())
	storeMember(t, mkdir(t, "data"))
	_, _, err := parse(t, "data-dir: data\ntrust-loopback: !ENV TRUST\n")
	if err == nil || !strings.Contains(err.Error(), ":2: trust-loopback: the YAML tag") {
		t.Errorf("Read = %v, want an error about the tag in line 2", err)
	}
}

func TestMisreadNameIsKeptOnlyIfItIsStored(t *testing.T) {
	const file = "data-dir: data\nname: !!str one\n"
	t.Chdir(t.TempDir())
	mkdir(t, "data")
	for stored, note := range map[string]string{"one": "", "!!str": "stored that name"} {
		if err := os.WriteFile("data/strata.json", []byte(`{"name": "`+stored+`"}`), 0o600); err != nil {
			t.Fatal(err)
		}
		s, _, err := parse(t, file)
		if err != nil || s.Name != stored {
			t.Fatalf("name = %q, %v; want %q", s.Name, err, stored)
		}
		expectNote(t, file, s.Notes, note)
	}
}

func TestAgentKeepsMisreadDir(t *testing.T) {
	const file = "dir: !ENV cache\n"
	t.Chdir(t.TempDir())
	storeCache(t, mkdir(t, "!ENV"))
	expectNote(t, file, readAgent(t, "--config", tempFile(t, file)).Notes, `using the directory "!ENV"`)
}

func TestSyncEntryAppliesTagsAndAliases(t *testing.T) {
	platform.SkipOnWindows(t, platform.NoFileSync)
	s, _, err := parse(t, "sync:\n- !!str /a=a.conf\n- &entry {files: !!seq [/b=b.conf]}\n")
	if err != nil || len(s.Sync) != 2 || !slices.Equal(s.Sync[1].Names(), []string{"b.conf"}) {
		t.Errorf("sync = %+v, %v; want a.conf and b.conf", s.Sync, err)
	}
}

func TestSpacesInListAreRemoved(t *testing.T) {
	s, _, err := parse(t, "admin-hosts: a.example, b.example\n")
	if want := []string{"a.example", "b.example"}; err != nil || !slices.Equal(s.listeners.Admin.Hosts, want) {
		t.Errorf("admin hosts = %q, %v; want %q", s.listeners.Admin.Hosts, err, want)
	}
}

func TestValueWithoutEffectCausesWarning(t *testing.T) {
	const zoo = "tickTime=2000\n"
	for file, want := range map[string]string{
		zoo + "audit.enable=true # comment":                     "so it is read as false",
		zoo + "zookeeper.audit.enable=true #comment":            "so it is read as false",
		zoo + "audit.enable=yes":                                "want true or false",
		zoo + `audit.enable="true"`:                             "want true or false",
		zoo + "sslQuorum=true ; comment":                        "so it is read as false",
		zoo + "dataDir=/data\t# comment":                        "includes a comment",
		zoo + "4lw.commands.whitelist=ruok, stat # comment":     "includes a comment",
		zoo + "4lw.commands.whitelist=ruok mntr,STAT,srvr":      `["ruok mntr" "STAT"]`,
		zoo + `dataDir="/data"`:                                 "quotation marks",
		zoo + "enforce.auth.schemes=digest":                     "set enforce.auth.enabled=true",
		zoo + "audit.enable=true\naudit.enable=false":           "several values",
		zoo + "audit.enable=true\nzookeeper.audit.enable=false": "several values",
		"---\n# audit-writes: true\n":                           "contains no settings",

		zoo + "audit.enable = TRUE \n# audit.enable=false":       "",
		zoo + zoo + "4lw.commands.whitelist=ruok, \\\n  stat,\n": "",
		zoo + "dataDir=/data#1":                                  "",
	} {
		s, _, err := parse(t, file)
		if err != nil {
			t.Errorf("%q: Read = %v, want nil", file, err)
		}
		expectNote(t, file, s.Notes, want)
	}
}

func TestFileWithAmbiguousEntriesIsRefused(t *testing.T) {
	for file, want := range map[string]string{
		"name: a\ntick: 1s\nname: b\n":         `:3: the key "name" is already set in line 1`,
		"name: a\n---\ntick: 1s\n":             ":3: the file has several YAML documents",
		"name: a\n...\ntick: 1s\n":             ":3: the file has several YAML documents",
		"---\n# header\n---\nname: secret\n":   ":4: the file has several YAML documents",
		"name: a\n---\n---\ntick: 1s\n":        ":4: the file has several YAML documents",
		"services: [{check-command:secret}]\n": `line 1: the key "check-command" needs a space`,
		"name: *secret\n":                      ":1: name: the YAML alias",
		"<<: {name: secret}\n":                 ":1: <<: the YAML merge key",
		"# c\nname: 'secret' x\n":              "is not YAML: line 2",
	} {
		_, _, err := parse(t, file)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: Read = %v, want %q and no value", file, err, want)
		}
	}
}

func TestFaultyAnchorOrAliasOfDataDirIsKeptIfItHasData(t *testing.T) {
	platform.SkipOnWindows(t, "a directory cannot be named *")
	for file, old := range map[string]string{
		"data-dir: *unknown": "*", "data-dir: &empty": "&", "data-dir: !a{b data": "!a{b",
	} {
		t.Chdir(t.TempDir())
		storeMember(t, mkdir(t, old))
		if s, _, err := parse(t, file); err != nil || s.DataDir != old {
			t.Errorf("%q: data directory = %q, %v; want %q", file, s.DataDir, err, old)
		}
	}
}
