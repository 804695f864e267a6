//go:build integration || long

package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestSyncSettingIsParsedAndValidated(t *testing.T) {
	const config = `sync:
  - /config/a=/tmp/a
  - files: [/config/b=/tmp/b, "@/tmp/c.tmpl=/tmp/c"]
    mode: 0640
    check: test -s "$STRATA_FILE"
`
	s, _, err := parse(t, config)
	if err != nil || len(s.Sync) != 2 || len(s.Sync[1].Targets) != 2 || s.Sync[1].Mode != 0o640 ||
		s.Sync[1].Targets[1].Template != "/tmp/c.tmpl" || s.Sync[1].Check == "" {
		t.Errorf("Sync = %+v, %v, want both entries with their options", s.Sync, err)
	}
	code, printed, errs := runCheck(t, config)
	if again, _, err := parse(t, printed); code != 0 || err != nil || len(again.Sync) != 2 ||
		!again.Sync[1].Equal(&s.Sync[1]) {
		t.Errorf("--check: exit %d, %s, Sync = %+v, %v, want the entries to round-trip:\n%s",
			code, errs, again.Sync, err, printed)
	}
	if s, _, err = parse(t, config, "--sync", "/config/d=/tmp/d"); err != nil || len(s.Sync) != 1 {
		t.Errorf("Sync with --sync = %+v, %v, want only the flag's entry", s.Sync, err)
	}
	for text, want := range map[string]string{
		"sync: /config/a":                          "want PATH=FILE",
		"sync: [{files: /a=/tmp/a, chek: x}]":      `did you mean "check"`,
		"sync: [{check: x}]":                       "no files",
		"sync: [/a=/tmp/a, {files: /b=/tmp/a}]":    "more than once",
		"sync:\n  - /a=/tmp/a\n  - {files: b}":     "line 3",
		"sync: [{files: /a=/tmp/a, signal: HUP}]":  "must be used together",
		"sync: [{files: /a=/tmp/a, template: 17}]": "template",
	} {
		if _, _, err := parse(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("parse(%s) = %v, want %q", text, err, want)
		}
	}
}

// TestAgentSyncsFilesAndReloadsItsConfiguration also checks that the status reports a stale file.
func TestAgentSyncsFilesAndReloadsItsConfiguration(t *testing.T) {
	t.Parallel()
	members := startMember(t, "one", t.TempDir()).addrs["members"]
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	if out, err := exec.Command("mkfifo", in("output")).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	pipe, err := os.OpenFile(in("output"), os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer pipe.Close()
	if err := pipe.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(pipe)
	expectLine := func(want string) {
		t.Helper()
		if line, err := lines.ReadString('\n'); line != want+"\n" {
			t.Fatalf("hook output = %q, want %q (error: %v)", line, want, err)
		}
	}
	set := func(value string) {
		t.Helper()
		if code, _, errs := runWithStdin(value+"\n", "set", "/config/app", "-", "--members",
			members); code != 0 {
			t.Fatal(errs)
		}
	}
	configure := func(file string) {
		t.Helper()
		write(t, in("next"), fmt.Sprintf(`members: [%s]
sync:
  - files: /config/app=%s
    check: if grep -q bad "$STRATA_FILE"; then echo bad > "%[3]s"; echo it is bad; exit 1; fi
    exec: cat "$STRATA_FILES" > "%[3]s"
`, members, in(file), in("output")))
		if err := os.Rename(in("next"), in("agent.yaml")); err != nil {
			t.Fatal(err)
		}
	}
	set("1")
	configure("first")
	addrs, stop := startAgent(t, "--config", in("agent.yaml"))
	expectLine("1")
	set("2")
	expectLine("2")
	configure("second")
	expectLine("2")
	if text, err := os.ReadFile(in("second")); string(text) != "2\n" {
		t.Errorf("second file = %q, %v, want \"2\n\"", text, err)
	}
	set("bad")
	expectLine("bad")
	for output := ""; !strings.Contains(output, "second may be stale since"); {
		output, _ = runCombined("status", "--admin", addrs["admin"])
		if strings.Contains(output, "may be stale") && !strings.Contains(output, "it is bad") {
			t.Errorf("status lacks the failed check's output:\n%s", output)
		}
	}
	stop()
	if text, err := os.ReadFile(in("first")); string(text) != "2\n" {
		t.Errorf("first file = %q, %v, want \"2\n\"", text, err)
	}
}
