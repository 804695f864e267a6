package filesync_test

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/filesync"
)

func TestCheckSeesSingleFileUnderItsNameWithItsIncludes(t *testing.T) {
	l := newFixture(t)
	l.must(os.MkdirAll(l.file("etc/conf.d"), 0o755))
	l.write("etc/conf.d/site", "x")
	l.write("etc/.env", "x")
	l.write("shared", "x")
	c := filesync.Config{Targets: oneTarget("/config/a", "etc/Caddyfile"),
		Check: `cd "${STRATA_FILE%/*}" && test "${STRATA_FILE##*/}" = Caddyfile && ` +
			`cat conf.d/* .env ../shared && grep -q good Caddyfile`}
	l.put("/config/a", "good")
	l.must(l.sync(c))
	l.put("/config/a", "typo")
	l.expectError(l.sync(c), "check failed")
	l.remove("etc/conf.d")
	l.dir = l.file("etc")
	l.expectFiles(".env=x", "Caddyfile=good")
}

// A check may accept a file whose name it does not recognize.
func TestRejectedFileIsNotCheckedUnderAnotherName(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "typo")
	l.expectError(l.sync(filesync.Config{Targets: oneTarget("/config/a", "a.yaml"),
		Check: `case "$STRATA_FILE" in *.yaml) exit 1;; esac`}), "check failed")
	l.expectFiles()
}

// newCheckFixture returns a fixture with the directories "etc" and "tmp".
func newCheckFixture(t *testing.T) *fixture {
	l := newFixture(t)
	l.must(os.Mkdir(l.file("etc"), 0o700))
	l.must(os.Mkdir(l.file("tmp"), 0o700))
	return l
}

func (l *fixture) expectNoTrees() {
	l.t.Helper()
	if left, _ := filepath.Glob(l.file("*/*strata-check*")); len(left) > 0 {
		l.t.Errorf("shadow trees remain: %v", left)
	}
}

func TestCheckRunsBesideTargetOnlyAsLastResort(t *testing.T) {
	for _, c := range []struct {
		name, installed, content string
		confined                 bool
		tempMode                 os.FileMode
		runs                     string // the place and the content of each check
	}{
		{"accepted", "old", "new", false, 0o700, "tmp:new"},
		{"rejected", "old", "bad", false, 0o700, "tmp:bad tmp:old"},
		{"first file", "", "new", false, 0o700, "tmp:new"},
		{"first file rejected", "", "bad", false, 0o700, "tmp:bad etc:bad"},
		{"confined", "old", "new", true, 0o700, "tmp:new tmp:old etc:new"},
		{"confined and rejected", "old", "bad", true, 0o700, "tmp:bad tmp:old etc:bad"},
		{"confined first file", "", "new", true, 0o700, "tmp:new etc:new"},
		{"shared directory", "old", "new", false, 0o777 | os.ModeSticky, "tmp:new"},
		{"unsafe directory", "old", "new", false, 0o777, "etc:new"},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := newCheckFixture(t)
			l.must(os.Chmod(l.file("tmp"), c.tempMode))
			if c.installed != "" {
				l.write("etc/a", c.installed)
			}
			l.put("/config/a", c.content)
			check := `case "$STRATA_FILE" in */etc/.a.*) at=etc;; *) at=tmp;; esac; ` +
				`printf ' %s' "$at:$(cat "$STRATA_FILE")" >> runs; cat "$STRATA_FILE"; ! grep -q bad "$STRATA_FILE"`
			if c.confined {
				check += ` && test $at = etc`
			}

			var log, output bytes.Buffer
			err := l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
				Check: l.inDir(check), Output: &output, Logger: slog.New(slog.NewTextHandler(&log, nil))})()
			if c.content == "bad" {
				l.expectError(err, "check failed")
			} else {
				l.must(err)
			}
			l.expectFile("runs", " "+c.runs)
			l.expectNoTrees()
			if output.String() != c.content {
				t.Errorf("output = %q, want only that of the deciding check", &output)
			}
			if strings.Contains(log.String(), "TMPDIR") != strings.Contains(c.runs, "etc") {
				t.Errorf("log = %q, want a warning only for a check beside the target", &log)
			}
		})
	}
}

func TestRejectedFileOfSetReachesNeitherDirectoryNorDerivedFile(t *testing.T) {
	for _, installed := range []string{"main a.db a", "main a.db"} {
		t.Run(installed, func(t *testing.T) {
			l := newCheckFixture(t)
			for name := range strings.FieldsSeq(installed) {
				l.write("etc/"+name, "old")
			}
			l.put("/config/main", "old")
			l.put("/config/a", "bad")
			l.expectError(l.newSyncer(filesync.Config{
				Targets: append(oneTarget("/config/main", l.file("etc/main")), oneTarget("/config/a", l.file("etc/a"))...),
				Check: l.inDir(`find etc -type f -name a -exec grep bad {} + >> loaded; ` +
					`cat "$STRATA_FILE" > "$STRATA_FILE.db"; ! grep -q bad "$STRATA_FILE"`),
			})(), "etc/a: check failed")
			l.expectFile("etc/a.db", "old")
			l.expectFile("loaded", "")
		})
	}
}

func TestCheckSeesCopiesOfOnlyDerivedFiles(t *testing.T) {
	l := newCheckFixture(t)
	l.write("etc/a.db", "old")
	l.must(os.Chtimes(l.file("etc/a.db"), time.Time{}, time.Unix(1, 0)))
	l.write("etc/ab", "old")
	l.must(os.Mkdir(l.file("etc/a.d"), 0o700))
	l.must(os.Symlink("ab", l.file("etc/a.link")))
	l.put("/config/a", "new")
	l.must(l.sync(filesync.Config{Targets: oneTarget("/config/a", "etc/a"),
		Check: `set -ex; cd "${STRATA_FILE%/*}"; test ! -L a.db; grep old a.db; test a.db -ot ab; ` +
			`test -L ab; test -L a.d; test -L a.link`}))
}

// onOutput is called with a hook's output, while the temporary files of that step still exist.
type onOutput func(text string)

func (f onOutput) Write(b []byte) (int, error) {
	if len(b) > 0 {
		f(strings.TrimSpace(string(b)))
	}
	return len(b), nil
}

func TestStartRemovesOnlyAbandonedTreesOfItsTarget(t *testing.T) {
	l := newCheckFixture(t)
	l.write("etc/a", "old")
	l.put("/config/old", "old")
	l.put("/config/a", "new")
	start := func(path, file string) {
		l.must(l.newSyncer(filesync.Config{Targets: oneTarget(path, l.file(file))})())
	}
	var copied string
	l.must(l.newSyncer(filesync.Config{Targets: oneTarget("/config/a", l.file("etc/a")),
		Check: `printf %s "$STRATA_FILE"`,
		Output: onOutput(func(file string) {
			copied = file
			start("/config/old", "etc/a")
			if _, err := os.Stat(copied); err != nil {
				t.Errorf("another Syncer has removed a tree that is in use: %v", err)
			}
		})})())

	l.must(os.MkdirAll(copied, 0o700))
	l.must(os.MkdirAll(l.file("etc/.a.strata-check/etc"), 0o700))
	start("/config/a", "a")
	if _, err := os.Stat(copied); err != nil {
		t.Errorf("a Syncer has removed the tree of another target: %v", err)
	}
	start("/config/a", "etc/a") // has nothing to update
	l.expectNoTrees()
	l.dir = l.file("etc")
	l.expectFiles("a=new")
}
