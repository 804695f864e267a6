package rules_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/tiers"
)

const limits = `{
  "type": "object",
  "properties": {
    "max": {"type": "integer", "maximum": 100},
    "host": {"type": "string", "format": "hostname"},
    "servers": {"type": "array", "items": {"required": ["port"], "properties": {"port": {"type": "integer"}}}},
    "store": {"oneOf": [{"properties": {"kind": {"const": "disk"}}}, {"properties": {"kind": {"const": "memory"}}}]}
  },
  "additionalProperties": false
}`

func TestSchemaViolationsNameLineInEachFormat(t *testing.T) {
	t.Parallel()
	c := compile(t, rules.Rule{Schema: []byte(limits), Checks: []rules.Check{
		{CEL: "!has(value.max) || value.max + 1 > 1", Message: "max is too small"},
	}})
	for _, x := range []struct {
		value string
		want  string // the error without the rule's path; empty if the value is valid
	}{
		{"max: 5\nhost: db.example", ""},
		{"{\"max\": 5,\n\"host\": \"db.example\"}", ""},
		{"{max: 5}", ""},
		{"# a comment\nmax = 5\nhost = \"db.example\"\n", ""},
		{"\xff\xfem\x00a\x00x\x00:\x00 \x005\x00", ""},

		{"host: db\nmax: 200", "line 2: max: maximum: got 200, want 100"},
		{"{\"host\": \"db\",\n\t\"max\": 200}", "line 2: max: maximum: got 200, want 100"},
		{"host = \"db\"\nmax = 200", "line 2: max: maximum: got 200, want 100"},

		{"servers:\n- port: 1\n- name: b", "line 3: servers[1]: missing property 'port'"},
		{"{\"servers\": [{\"port\": 1},\n{}]}", "line 2: servers[1]: missing property 'port'"},
		{"[[servers]]\nport = 1\n[[servers]]\nname = 1", "line 3: servers[1]: missing property 'port'"},
		{"[[servers]]\nport = 1\n[[servers]]\nport = \"b\"",
			"line 4: servers[1].port: got string, want integer"},

		{"max: 1\nmxa: 5", "line 2: mxa: key is not allowed by the schema"},
		{"max: 0", "max is too small"},
		{"host: a b\nmax: many", "line 1: host: 'a b' is not valid hostname: *; and 1 more"},
		{"store: {kind: tape}", "line 1: store: value matches none of the allowed alternatives: kind: value must be 'disk', or kind: value must be 'memory'"},

		{"max: [", "line *invalid YAML: *"},
		{"{\"max\": 5,\n}", "line 1: invalid JSON: invalid character ','*"},
		{"host = \"db\"\nmax = ", "line 2: *invalid TOML: *"},
		{"max: 1\n---\nmax: 2", "line 3: invalid YAML: a second YAML document: store each*--format text*"},
		{"{\"max\": 5} 6", "line 1: invalid JSON: unexpected data after the end of the document"},
		{"", "the document is empty"},
		{"null", "the document is empty"},
		{"# max: 5", "the document is empty"},
		{"max: 5\nhost: caf\xe9", "line 2: the byte 0xe9 is not valid UTF-8: save the file as UTF-8"},
		{strings.Repeat("#", rules.MaxValue+1), "the value has 1048577 bytes, and rules can*"},
		{"max: " + strings.Repeat("[", 300) + strings.Repeat("]", 300), "*more than 200 levels*"},
	} {
		wantResult(t, c, x.value, x.want)
	}
}

func compile(t *testing.T, r rules.Rule) *rules.Checker {
	t.Helper()
	c, err := rules.Compile("/config", r)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// wantResult checks the error for a value. In want, * matches any text.
func wantResult(t *testing.T, c *rules.Checker, value, want string) {
	t.Helper()
	err := c.Check("/config/limits", []byte(value))
	var bad *tiers.ValueError
	if err == nil && want == "" {
		return
	}
	if !errors.As(err, &bad) || !errors.Is(err, tiers.ErrBadValue) || bad.Rule != "/config" {
		t.Errorf("%.80q: %v, want %q", value, err, want)
		return
	}
	got := strings.TrimPrefix(strings.TrimSuffix(err.Error(), " (rule of /config)"), "bad value: ")
	if want == "" || !matchesParts(got, strings.Split(want, "*")) {
		t.Errorf("%.80q:\ngot  %s\nwant %s", value, got, want)
	}
}

// matchesParts reports whether text consists of the parts in order, with any text between them.
func matchesParts(text string, parts []string) bool {
	if !strings.HasPrefix(text, parts[0]) || !strings.HasSuffix(text, parts[len(parts)-1]) {
		return false
	}
	for _, p := range parts {
		_, rest, found := strings.Cut(text, p)
		if !found {
			return false
		}
		text = rest
	}
	return len(parts) > 1 || text == ""
}

func TestCELChecksValidateValues(t *testing.T) {
	t.Parallel()
	for _, x := range []struct{ cel, value, want string }{
		{"value.min <= value.max", "min: 1\nmax: 1.5", ""},
		{"value.min <= value.max", "min: 2\nmax: 1.5",
			`the value fails the check "value.min <= value.max"`},
		{"value.min <= value.max", "min: 2",
			`the value fails the check "value.min <= value.max": no such key: max`},
		{"value.all(k, value[k] > 0)", "a: 1\nb: 2", ""},
		{"value.on == '2026-01-02'", "on: 2026-01-02", ""},
		{"value[?'a'].orValue(1) == 1", "b: 2", ""},
		// If a check does not refer to value, the text need not be a valid document.
		{"size(text) < 20 && path == '/config/limits'", "server { listen 80; }",
			`the value fails the check "size*`},
		{"text.contains('listen')", "server { listen 80;: }", ""},
		{"text != ''", "\x00", "line 1: found a NUL byte*"},
	} {
		wantResult(t, compile(t, rules.Rule{Checks: []rules.Check{{CEL: x.cel}}}), x.value, x.want)
	}
	text := compile(t, rules.Rule{Format: rules.Text, Checks: []rules.Check{{CEL: "value == 'a: b'"}}})
	wantResult(t, text, "a: b", "")
	yaml := compile(t, rules.Rule{Format: rules.YAML})
	wantResult(t, yaml, "a: b", "")
	wantResult(t, yaml, "a: b: c", "line 1: invalid YAML: *")
}

func TestCompileRejectsInvalidRules(t *testing.T) {
	t.Parallel()
	for want, r := range map[string]rules.Rule{
		"rule is empty":         {},
		"format \"xml\"":        {Format: "xml"},
		"EOF":                   {Schema: []byte(`{`)},
		"type: ":                {Schema: []byte(`{"type": "int"}`)},
		"external reference":    {Schema: []byte(`{"$ref": "file:///etc/hostname"}`)},
		"reference https://a.b": {Schema: []byte(`{"$ref": "https://a.b/c"}`)},
		"use $ref":              {Schema: []byte(`{"$dynamicRef": "#"}`)},
		"column 7":              {Checks: []rules.Check{{CEL: "value ="}}},
		"undeclared reference":  {Checks: []rules.Check{{CEL: "valeu.a"}}},
		"want bool":             {Checks: []rules.Check{{CEL: "size(text)"}}},
		"33 checks":             {Checks: make([]rules.Check, 33)},
		"regex":                 {Checks: []rules.Check{{CEL: "text.matches('(a{500}){9}')"}}},
	} {
		if _, err := rules.Compile("/a", r); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Compile = %v, want %q", err, want)
		}
	}
}

// A check with excessive cost fails at its limit, and the checker remains usable.
func TestExpensiveRulesStopAtCostLimit(t *testing.T) {
	t.Parallel()
	// The work of these operations is counted in advance, so they reach the limit quickly.
	costly := fmt.Sprintf("%q", strings.Repeat(`(?i)[b-\x{1e900}]`, 5000))
	for _, rule := range []rules.Rule{
		{Schema: []byte(`{"format": "regex"}`)},
		{Checks: []rules.Check{{CEL: "value.indexOf(value + 'b') < 0"}}},
	} {
		c := compile(t, rule)
		wantResult(t, c, costly, "*work limit exceeded*")
		wantResult(t, c, `"a"`, "")
	}
}

func BenchmarkCheck(b *testing.B) {
	c, err := rules.Compile("/config", rules.Rule{Schema: []byte(limits),
		Checks: []rules.Check{{CEL: "value.max > 1"}}})
	if err != nil {
		b.Fatal(err)
	}
	for name, value := range map[string]string{"yaml": "max: 5\nhost: db.example",
		"json": `{"max": 5, "host": "db.example"}`, "toml": "max = 5\nhost = \"db.example\""} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				if err := c.Check("/config/a", []byte(value)); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
