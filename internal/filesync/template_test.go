package filesync_test

import (
	"os"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/internal/filesync"
	"github.com/strata-coord/strata/tiers"
)

// render syncs a local template to the file "out". node may be nil.
func (l *fixture) render(node config.Node, text string) error {
	l.write("template", text)
	return l.newSyncer(filesync.Config{Tree: node,
		Targets: []filesync.Target{{Template: l.file("template"), File: l.file("out")}}})()
}

// protect restricts a znode to one user and returns the tree as that user.
func (l *fixture) protect(path string) tree {
	user := config.Digest("shop", "password")
	_, err := tiers.Do(l.t.Context(), l.Tier, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetACL,
		Path: path, Version: tiers.AnyVersion, ACL: []tiers.ACL{{Perms: tiers.PermAll, Who: user}}}}})
	l.must(err)
	return tree{tiers.As(l.Tier, user)}
}

func TestTemplateParsesDocuments(t *testing.T) {
	l := newFixture(t)
	for _, c := range []struct{ value, expression, want string }{
		{`{"n": 2592000}`, `(fromJson $v).n`, "2592000"},
		{`{"n": 9007199254740993}`, `(mustFromJson $v).n`, "9007199254740993"},
		{"\ufeff[1, 2]", `fromJson $v | join ","`, "1,2"},
		{"\ufeffk: 5\r\n", `add (fromYaml $v).k 1`, "6"},
		{"{a: 000415, b: 1.10}", `fromYaml $v | values | join " "`, "000415 1.10"},
		{`{"a": 1.50}`, `mulf (fromJson $v).a 2`, "3"},
		{`{"a": 1.50}`, `gt (fromJson $v).a 1.0`, "true"},
		{`2.50`, `list (fromJson $v | int) (fromJson $v | addf 1) (fromJson $v | printf "%.1f")`,
			"[2 3.5 2.5]"},
		{`6`, `list (gt (fromJson $v) 5.0) (eq (fromJson $v) 5 6) (eq $v "x") (eq nil nil)`,
			"[true true false true]"},
		{`2592000`, `printf "%*d %.0f %d" 2 1 (fromJson $v) (fromJson $v)`, " 1 2592000 2592000"},
		{`[80, 1.50]`, `list (has 80 (fromYaml $v)) (mustHas 1.5 (fromJson $v))`, "[true true]"},
		{`[80]`, `list (has "80" (fromYaml $v)) (has 81 (fromYaml $v))`, "[false false]"},
		{`[80, 1.10, 2.0, x]`, `without (fromYaml $v) 80 2 "x"`, "[1.10]"},
		{`a:`, `$a := (fromYaml $v).a }}{{ $a | default "x" }}{{ toJson $a`, "xnull"},
		{`<no value>`, `$v`, "<no value>"},
		{`1`, `randInt 3 4`, "3"},
		{`{"a": 0.0}`, `not (fromJson $v).a`, "true"},
		{`{"a": 1.50}`, `fromJson $v | toYaml | fromYaml | toJson | contains ":1.5"`, "true"},
		{"{d: 1, b: 1, e: 1, a: 1, c: 1}", `fromYaml $v | keys | join ""`, "abcde"},
		{"[db]\nport = 5432", `(fromToml $v).db.port`, "5432"},
		{"KEY=pa$5W0RD", `(fromDotenv $v).KEY`, "pa$5W0RD"},
		{"KEY= # comment", `(fromDotenv $v).KEY | len`, "0"},
		{`KEY="" # comment`, `(fromDotenv $v).KEY | len`, "0"},
	} {
		l.put("/config/a", c.value)
		err := l.render(nil, `{{ $v := value "/config/a" }}{{ `+c.expression+` }}`)
		if got, _ := os.ReadFile(l.file("out")); err != nil || string(got) != c.want {
			t.Errorf("%s of %q = %q, %v; want %q", c.expression, c.value, got, err, c.want)
		}
	}
	l.put("/config/a", `["a", "b`)
	for _, parser := range []string{"fromJson", "fromYaml", "fromToml", "fromDotenv"} {
		l.expectError(l.render(nil, `{{ value "/config/a" | `+parser+` }}`), "error calling "+parser)
	}
}

func TestTemplateRejectsNullOutput(t *testing.T) {
	l := newFixture(t)
	for _, text := range []string{
		`{{ $v.a }}`,
		`{{ index $v "missing" }}`,
		`{{ range $v }}{{ if . }}{{ else }}{{ . }}{{ end }}{{ end }}`,
		`{{ define "t" }}{{ with . }}{{ .a }}{{ end }}{{ end }}{{ template "t" $v }}`,
	} {
		l.expectError(l.render(nil, `{{ $v := fromYaml "a:" }}`+text), "null or missing")
	}
}

func TestTemplateReadsHostNameLabelsAndEnvironment(t *testing.T) {
	l := newFixture(t)
	host := config.Host{Name: "web-1", Labels: map[string]string{"zone": "b"}}
	l.must(l.render(config.On(tree{l.Tier}, host),
		`{{ hostname }} {{ label "zone" }}{{ label "unset" }} {{ keys labels }} {{ env "PATH" }}`))
	l.expectFile("out", "web-1 b [zone] "+os.Getenv("PATH"))
	l.put("/config/a", `{{ env "PATH" }}`)
	l.expectError(l.sync(filesync.Config{Targets: oneTarget("/config/a", "a"), Render: true}),
		"local templates")
}

func TestTemplateErrorsOmitProtectedValues(t *testing.T) {
	l := newFixture(t)
	l.put("/config/key", "key: [hunter2")
	user := l.protect("/config/key")
	for expression, want := range map[string]string{
		`fromYaml $v`:          "invalid YAML",
		`fail $v`:              "details omitted",
		`range $v }}{{ end`:    "template:1:",
		`value (print "/" $v)`: "does not exist",
		`fail "no instances"`:  "no instances",
		`mul $v 2`:             "want a decimal number",
		`printf $v 1`:          "the format is invalid",
		`toDate "2006" $v`:     "details omitted",
		`regexMatch $v "x"`:    "details omitted",
		`durationRound $v`:     "details omitted",
		`services $v`:          "template:1:",
	} {
		err := l.render(user, `{{ $v := value "/config/key" }}{{ `+expression+` }}`)
		l.expectError(err, want)
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s leaks the value: %v", expression, err)
		}
	}
}
