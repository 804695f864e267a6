package filesync_test

import (
	"os"
	"testing"

	"github.com/strata-coord/strata/cmd/strata/filesync"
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
