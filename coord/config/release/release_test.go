package release_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/testkit/clustertest"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

func TestParseReleaseFileAndRoundTrip(t *testing.T) {
	t.Parallel()
	open := func(name string) ([]byte, error) {
		if name != "nginx.conf" {
			return nil, errors.New("no such file")
		}
		return []byte("listen 80;"), nil
	}
	for _, x := range []struct{ text, want string }{
		{"name: a\nmessage: b\nvalues:\n  /l: 0x10\n  /t: 'yes'\n  /m: |\n    one\n    two\n",
			`a b /l="0x10" /m="one\ntwo\n" /t="yes"`},
		{"name: a\nvalues:\n  /f:\n    # ours\n    b: 1\n    a: [x, y]\n", `a  /f="# ours\nb: 1\na: [x, y]\n"`},
		{"name: a\nvalues:\n  /f: {b: 1} # why\n  /l: 5 # why\n", `a  /f="{b: 1}\n" /l="5"`},
		{"name: a\nformat: json\nvalues: {/f: {b: 1}}", `a  /f="{\n  \"b\": 1\n}\n"`},
		{"{\"name\": \"a\",\n\t\"values\": {\"/f\": {\"b\": 1}, \"/g\": \"\"}}", `a  /f="{\n  \"b\": 1\n}\n" /g=""`},
		{"x: &x {c: 1}", "line 1: x: unknown field*"},
		{"name: a\nvalues:\n  /e: &x {c: 1}\n  /f: {d: *x}", `a  /e="&x {c: 1}\n" /f="d:\n  c: 1\n"`},
		{"name: a\nfiles: {/n: nginx.conf}\ndelete: [/o]\nbase: {/n: 3, /o: 0}", `a  /n="listen 80;"@3 -/o@0`},
		{"files: {/n: other}", "/n: no such file"},
		{"values:\n  /n:", "line 2: /n: missing value*"},
		{"base: {/n: 1}", `the release file lists /n under "base"*`},
		{"values: {/a: 1}\n---\nvalues: {/b: 2}", "line 3: a second YAML document*"},
		{`{"name": "a", "values": {"\/a": "\ud83c\udf89"}}`, `a  /a="🎉"`},
		{`{"values": {"/a": 1, "/a": 2}}`, "duplicate key"},
		{"name: a\nvalues: {/a: &v 1.10, /b: *v, /c: !!binary /wA=}", `a  /a="1.10" /b="1.10" /c="\xff\x00"`},
		{"format: json\nvalues: {/a: {pin: 000415}}", "000415 is not a JSON number*"},
		{"format: xml", "want yaml or json"},
		{"values: [", "line *"},
		{"", "the release file is empty"},
	} {
		r, err := release.Parse([]byte(x.text), open)
		got := r.Name + " " + r.Message
		for _, c := range r.Changes {
			if c.Delete {
				got += " -" + c.Path
			} else {
				got += fmt.Sprintf(" %s=%q", c.Path, c.Value)
			}
			if c.Base != nil {
				got += fmt.Sprintf("@%d", *c.Base)
			}
		}
		if err != nil {
			got = err.Error()
		}
		if want, part := strings.CutSuffix(x.want, "*"); got != want && (err == nil ||
			!part && !strings.HasSuffix(got, want) || part && !strings.Contains(got, want)) {
			t.Errorf("%s\ngot  %s\nwant %s", x.text, got, x.want)
		}
		if err != nil {
			continue
		}
		text, err := release.Format(&r)
		if err != nil {
			t.Fatal(err)
		}
		again, err := release.Parse(text, open)
		if err != nil || len(again.Changes) != len(r.Changes) {
			t.Errorf("Parse of the formatted release %s = %v, %+v, want the same changes",
				text, err, again)
		}
	}
}

// member starts a one-member cluster, and waits until it records histories.
func member(t *testing.T) *coord.Node {
	t.Helper()
	n := seeded.NewCluster(t, 1).Node(0)
	polltest.Until(t, "history of /config", 5*time.Millisecond, time.Minute, func() bool {
		_, err := n.Tier().Read(t.Context(), tiers.Query{Path: "/config", Want: tiers.WantHistory})
		return !errors.Is(err, tiers.ErrNoHistory)
	})
	return n
}

func TestReleaseAppliesAtomicallyAndCanBeUndone(t *testing.T) {
	t.Parallel()
	n := member(t)
	ctx := t.Context()
	put := func(path, value string) {
		t.Helper()
		if _, err := n.Put(ctx, path, []byte(value)); err != nil {
			t.Fatal(err)
		}
	}
	values := func(want string) {
		t.Helper()
		var got []string
		for event, err := range n.Watch(ctx, "/config", data.Recursive()) {
			if err != nil {
				t.Fatal(err)
			}
			if event.Kind == data.Complete {
				break
			}
			if event.Path != "/config" {
				got = append(got, fmt.Sprintf("%s=%s", strings.TrimPrefix(event.Path, "/config"), event.Value))
			}
		}
		slices.Sort(got)
		if text := strings.Join(got, " "); text != want {
			t.Errorf("values %q, want %q", text, want)
		}
	}
	prepare := func(name string, changes ...release.Change) *release.Plan {
		t.Helper()
		p, err := release.Prepare(ctx, n, release.Release{Name: name, Message: "why", Changes: changes})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	set := func(path, value string) release.Change { return release.Change{Path: path, Value: []byte(value)} }
	fails := func(p *release.Plan, want error) {
		t.Helper()
		if _, err := p.Apply(ctx); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", p.Name, err, want)
		}
	}

	put("/config/a", "1")
	put("/config/gone", "old")
	put("/config/same", "x")
	const before = "/a=1 /gone=old /same=x"
	sale := prepare("sale", set("/config/a", "2"), set("/config/new/deep/b", "3"), set("/config/same", "x"),
		release.Change{Path: "/config/gone", Delete: true}, release.Change{Path: "/config/never", Delete: true})
	values(before)
	r, err := sale.Apply(ctx)
	if err != nil || len(r.Changes) != 3 || r.Time.IsZero() {
		t.Fatalf("Apply = %+v, %v, want a record with 3 changes and a time", r, err)
	}
	const after = "/a=2 /new/deep/b=3 /new/deep= /new= /same=x"
	values(after)
	fails(sale, release.ErrNameTaken)
	fails(prepare("none", set("/config/a", "2")), release.ErrNothing)

	// Another client changes a value after the release was prepared, or after its base version.
	late := prepare("late", set("/config/a", "4"), set("/config/c", "4"))
	put("/config/a", "hot fix")
	var changed *release.ChangedError
	if _, err := late.Apply(ctx); !errors.As(err, &changed) || len(changed.Changes) != 1 || changed.Changes[0].Is.Number != 2 {
		t.Errorf("Apply after a concurrent change = %v, want a ChangedError for version 2", err)
	}
	base := int64(1)
	draft := release.Change{Path: "/config/a", Value: []byte("5"), Base: &base}
	if _, err := release.Prepare(ctx, n, release.Release{Name: "draft", Changes: []release.Change{draft}}); !errors.As(err, &changed) {
		t.Errorf("Prepare with an outdated base = %v, want a ChangedError", err)
	}
	if _, err := release.Undo(ctx, n, "sale"); !errors.As(err, &changed) {
		t.Errorf("Undo after a later change = %v, want a ChangedError", err)
	}
	if d, err := release.Compare(ctx, n, &r); err != nil || len(d) != 1 || d[0].Path != "/config/a" {
		t.Errorf("Compare = %+v, %v, want only /config/a", d, err)
	}
	values("/a=hot fix /new/deep/b=3 /new/deep= /new= /same=x")

	// Undo a release, and then undo the undo.
	fix := prepare("fix", set("/config/a", "6"), release.Change{Path: "/config/new/deep/b", Delete: true})
	if _, err := fix.Apply(ctx); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"fix", "fix-undone"} {
		back, err := release.Undo(ctx, n, name)
		if err != nil {
			t.Fatal(err)
		}
		if r, err = back.Apply(ctx); err != nil || r.Undid != name {
			t.Fatalf("Apply = %+v, %v, want a record that undoes %s", r, err, name)
		}
		values(map[string]string{"fix": "/a=hot fix /new/deep/b=3 /new/deep= /new= /same=x",
			"fix-undone": "/a=6 /new/deep= /new= /same=x"}[name])
	}
	all, err := release.Log(ctx, n)
	if err != nil || len(all) != 4 || all[0].Name != "fix-undone-undone" || all[3].Name != "sale" {
		t.Errorf("Log = %+v, %v, want 4 releases, newest first", all, err)
	}

	// If a rule rejects one value, no value is written.
	only := rules.Rule{Checks: []rules.Check{{CEL: "text != 'bad'"}}}
	if _, err := rules.Set(ctx, n, "/config", only); err != nil {
		t.Fatal(err)
	}
	fails(prepare("refused", set("/config/a", "good"), set("/config/b", "bad")), tiers.ErrBadValue)
	if _, err := release.Prepare(ctx, n, release.Release{Name: "a", Changes: []release.Change{set("/services/a", "1")}}); !errors.Is(err, tiers.ErrContract) {
		t.Errorf("Prepare on an eventual route = %v, want ErrContract", err)
	}
	values("/a=6 /new/deep= /new= /same=x")

	// Without a history, an overwritten value cannot be restored.
	if _, err := prepare("app", set("/app/a", "1")).Apply(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := prepare("app2", set("/app/a", "2")).Apply(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := release.Undo(ctx, n, "app2"); !errors.Is(err, tiers.ErrNoHistory) {
		t.Errorf("Undo without a history = %v, want ErrNoHistory", err)
	}
}

func TestApplyRejectsValueRecreatedSincePrepare(t *testing.T) {
	t.Parallel()
	n, ctx := member(t), t.Context()
	for name, path := range map[string]string{"history": "/config/a", "plain": "/app/a"} {
		if _, err := n.Put(ctx, path, []byte("old")); err != nil {
			t.Fatal(err)
		}
		p, err := release.Prepare(ctx, n, release.Release{
			Name: name, Changes: []release.Change{{Path: path, Value: []byte("released")}},
		})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := new(data.Txn).Delete(path).Put(path, []byte("new")).Commit(ctx, n); err != nil {
			t.Fatal(err)
		}
		var changed *release.ChangedError
		if _, err := p.Apply(ctx); !errors.As(err, &changed) {
			t.Errorf("Apply after %s was recreated = %v, want a ChangedError", path, err)
		}
	}
}

// lossyTier applies the first release, but loses its response. Later ones fail with retryErr.
type lossyTier struct {
	tiers.Tier
	retryErr error
	lost     bool
}

func (l *lossyTier) Submit(ctx context.Context, txn tiers.Txn) *tiers.Pending {
	switch {
	case txn.Note == "":
		return l.Tier.Submit(ctx, txn)
	case l.lost:
		return tiers.Completed(tiers.Receipt{}, l.retryErr)
	}
	l.lost = true
	_, err := tiers.Do(ctx, l.Tier, txn)
	return tiers.Completed(tiers.Receipt{}, &tiers.UnknownOutcomeError{Cause: err})
}

func TestApplyKeepsOutcomeUnknownIfRetryIsRefused(t *testing.T) {
	t.Parallel()
	for _, retryErr := range []error{tiers.ErrClosed, tiers.ErrQuotaExceeded, tiers.ErrBadValue} {
		faketime.Test(t, func(t *testing.T) {
			tier := memtier.New(memtier.Options{Histories: 10})
			defer tier.Close()
			tree := &clustertest.Node{Backend: &lossyTier{Tier: tier, retryErr: retryErr}}
			p, err := release.Prepare(t.Context(), tree,
				release.Release{Name: "r", Changes: []release.Change{{Path: "/a"}}})
			if err != nil {
				t.Fatal(err)
			}
			_, err = p.Apply(t.Context())
			if !errors.Is(err, tiers.ErrUnknownOutcome) || errors.Is(err, retryErr) {
				t.Errorf("Apply = %v, want only ErrUnknownOutcome", err)
			}
		})
	}
}
