package filesync_test

import (
	"context"
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/tiers"
)

func (l *fixture) writePublic(name, text string) {
	l.t.Helper()
	l.write(name, text)
	l.must(os.Chmod(l.file(name), 0o644))
}

// shop returns the tree as the user to which protect restricts znodes.
func (l *fixture) shop() tree { return tree{tiers.As(l.Tier, config.Digest("shop", "password"))} }

func TestNewFilesOfProtectedValuesDefaultToMode0600(t *testing.T) {
	l := newFixture(t)
	l.put("/config/key", "secret")
	l.put("/config/a", "public")
	user := l.protect("/config/key")
	c := filesync.Config{Tree: user,
		Targets: append(oneTarget("/config/key", l.file("key")), oneTarget("/config/a", l.file("a"))...)}
	l.must(l.newSyncer(c)())
	l.expectMode("key", 0o600)
	l.expectMode("a", 0o644)

	l.must(l.render(user, `key={{ value "/config/key" }}`))
	l.expectMode("out", 0o600)
}

func TestProtectedValueIsNotWrittenToWorldReadableFile(t *testing.T) {
	for name, c := range map[string]struct {
		template, link string // if template is empty, the source is /config/dir itself
	}{
		"value":         {},
		"symbolic link": {link: "link"},
		"template":      {template: `{{ value "/config/dir" }}`},
		"children":      {template: `{{ children "/config/dir" | first }}`},
		"services":      {template: `{{ range services "/config/dir" }}{{ .ID }}{{ end }}`},
	} {
		t.Run(name, func(t *testing.T) {
			l := newFixture(t)
			l.put("/config/dir", "secret")
			l.put("/config/dir/secret", `{"addr":"a:1"}`)
			l.put("/config/other", "new")
			l.writePublic("file", "old")
			l.writePublic("other", "old")
			target := filesync.Target{Path: "/config/dir", File: l.file("file")}
			if c.template != "" {
				l.write("template", c.template)
				target.Path, target.Template = "", l.file("template")
			}
			if c.link != "" {
				target.File = l.file(c.link)
				l.must(os.Symlink("file", target.File))
			}
			cfg := filesync.Config{Tree: l.protect("/config/dir"),
				Targets: append(oneTarget("/config/other", l.file("other")), target)}

			l.expectError(l.newSyncer(cfg)(), "--mode")
			l.expectFile("file", "old")
			l.expectFile("other", "old")

			l.must(os.Chmod(l.file("file"), 0o640))
			l.must(l.newSyncer(cfg)())
			l.expectFile("file", "secret")
			l.expectMode("file", 0o640)

			pass := l.newSyncer(cfg)
			l.must(pass())
			l.remove("file")
			l.must(pass())
			l.expectMode("file", 0o640)

			cfg.Mode = 0o644
			l.must(l.newSyncer(cfg)())
			l.expectMode("file", 0o644)
		})
	}
}

func TestValueThatBecomesProtectedIsNotPublishedAgain(t *testing.T) {
	for name, c := range map[string]struct{ loggedIn bool }{"with access": {true}, "without access": {}} {
		t.Run(name, func(t *testing.T) {
			l := newFixture(t)
			l.put("/config/a", "secret")
			cfg := filesync.Config{Targets: oneTarget("/config/a", l.file("a")),
				Tree: tree{tiers.As(l.Tier, tiers.Anyone)}}
			if c.loggedIn {
				cfg.Tree = l.shop()
			}
			pass := l.newSyncer(cfg)
			l.must(pass())
			l.protect("/config/a")
			l.expectError(pass(), "sync "+l.file("a"))

			// The pass fails for another reason, and recreates the file from its last good content.
			_, err := tiers.Do(t.Context(), l.shop().tier, tiers.Txn{Ops: []tiers.Op{
				{Kind: tiers.OpDelete, Path: "/config/a", Version: tiers.AnyVersion}}})
			l.must(err)
			l.remove("a")
			l.expectError(pass(), "does not exist")
			l.expectFile("a", "secret")
			l.expectMode("a", 0o600)

			l.put("/config/a", "public")
			l.writePublic("a", "secret")
			l.must(pass())
			l.expectFile("a", "public")
		})
	}
}

func TestReplayDoesNotRewriteWorldReadableFileOfProtectedValue(t *testing.T) {
	withOutageSite(t, func(t *testing.T, o *outageSite) {
		o.start(filesync.Config{}, o.template("x", limitAndAPI))
		o.protect("/config/limit")
		_, err := o.syncer.Sync(t.Context())
		o.expectError(err, "world-readable")
		o.loseQuorum()
		_ = o.expectPass()

		o.must(os.Chmod(o.file("x"), 0o600))
		_ = o.expectPass("x")
		o.expectMode("x", 0o600)
	})
}

func TestReplayFollowsServiceWhoseACLIsUnavailable(t *testing.T) {
	withOutageSite(t, func(_ *testing.T, o *outageSite) {
		o.isAgent = true
		o.put("/services/db", "")
		o.start(filesync.Config{}, o.template("x", limitAndAPI+`{{ range services "/services/api" }}`+
			`{{ if eq .Addr "b:1" }}{{ len (services "/services/db") }}{{ end }}{{ end }}`))
		o.submit(0, tiers.Op{Kind: tiers.OpSetACL, Path: apiDir, Version: tiers.AnyVersion,
			ACL: tiers.OpenACL}) // invalidates the cached ACL
		o.loseQuorum()
		_ = o.expectPass("x")
		o.expectFile("x", "1 b:1;0")
	})
}

// unwatchable is a tier that refuses to watch the znodes below /keys.
type unwatchable struct{ tiers.Tier }

func (u unwatchable) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if tiers.AtOrBelow(path, "/keys") {
		return &tiers.OpError{Op: "watch", Path: path, Err: tiers.ErrNoAuth}
	}
	return u.Tier.AddWatch(path, scope, w)
}

func TestWatchErrorOmitsPathBuiltFromProtectedValue(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "hunter2")
	l.write("template", `{{ value "/config/a" | print "/keys/" | exists }}`)
	s, err := filesync.New(filesync.Config{Tree: tree{unwatchable{l.protect("/config/a").tier}},
		Targets: []filesync.Target{{Template: l.file("template"), File: l.file("out")}}})
	l.must(err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	s.Follow(ctx, func(_ []string, failure error) {
		err = failure
		stop()
	})
	l.expectError(err, tiers.ErrNoAuth.Error())
	if err != nil && strings.Contains(err.Error(), "hunter2") {
		t.Errorf("error = %v, want one without the value", err)
	}
}

func TestRestoredBackupOfProtectedValueDoesNotUndoChmod(t *testing.T) {
	l := newFixture(t)
	l.put("/config/a", "new")
	l.write("a", "new")
	l.must(os.Chmod(l.file("a"), 0o640))
	l.writePublic(".a.strata-old", "old")
	c := filesync.Config{Tree: l.protect("/config/a"), Targets: oneTarget("/config/a", l.file("a")),
		Check: "false"}
	l.expectError(l.newSyncer(c)(), "check failed")
	l.expectFile("a", "old")
	l.expectMode("a", 0o640)
}

func TestHookOutputIsDiscardedForProtectedValues(t *testing.T) {
	for name, c := range map[string]filesync.Config{
		"passing check":  {Check: `cat "$STRATA_FILE"`},
		"failing check":  {Check: `cat "$STRATA_FILE" >&2; false`},
		"failing reload": {Exec: `cat "$STRATA_FILES"; false`},
	} {
		t.Run(name, func(t *testing.T) {
			l := newFixture(t)
			l.put("/config/a", "hunter2")
			var output strings.Builder
			c.Tree, c.Output, c.Targets = l.shop(), &output, oneTarget("/config/a", l.file("public"))
			_ = l.newSyncer(c)()
			if !strings.Contains(output.String(), "hunter2") {
				t.Errorf("output for a public value = %q, want the value", output.String())
			}

			output.Reset()
			l.protect("/config/a")
			c.Targets = oneTarget("/config/a", l.file("private"))
			if err := l.newSyncer(c)(); name != "passing check" {
				l.expectError(err, "redirect it to a file")
			}
			if output.Len() > 0 {
				t.Errorf("output for a protected value = %q, want none", output.String())
			}
		})
	}
}

func TestOutputOfPendingReloadIsDiscardedUntilValuesAreRead(t *testing.T) {
	l := newFixture(t)
	l.write("a", "hunter2")
	l.write(".a.strata-reload", "")
	var output strings.Builder
	c := filesync.Config{Targets: oneTarget("/config/missing", l.file("a")), Output: &output,
		Exec: l.inDir("tee reloaded < a")}
	l.expectError(l.newSyncer(c)(), "does not exist")
	l.expectFile("reloaded", "hunter2")
	if output.Len() > 0 {
		t.Errorf("output = %q, want none", output.String())
	}
}
