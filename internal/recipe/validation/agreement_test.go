package validation

// These seeded tests compare the rules with the unlimited libraries.

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common/types"
	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// unlimited returns a function that applies a rule's schema or only check with the plain library.
func unlimited(r Rule) (func(input) bool, error) {
	if r.Schema != nil {
		source, err := jsonschema.UnmarshalJSON(strings.NewReader(string(r.Schema)))
		if err != nil {
			return nil, err
		}
		c := jsonschema.NewCompiler()
		c.UseLoader(noLoader{})
		c.AssertFormat()
		c.AddResource(schemaURL, source)
		s, err := c.Compile(schemaURL)
		return func(in input) bool { return s.Validate(in.value) == nil }, err
	}

	env, _ := newCELEnv()
	ast, issues := env.Compile(r.Checks[0].CEL)
	if issues.Err() != nil {
		return nil, issues.Err()
	}
	program, err := env.Program(ast, cel.EvalOptions(cel.OptOptimize))
	return func(in input) bool {
		out, _, _ := program.Eval(map[string]any{"value": in.value, "text": string(in.text)})
		return out == types.True
	}, err
}

// verdicts counts the accepted and rejected values of a comparison.
type verdicts map[bool]int

func (seen verdicts) compare(t *testing.T, r Rule, values []*Value) {
	t.Helper()
	accepts, want := unlimited(r)
	c, err := CompileNew("/app", r, new(Budget))
	if (err == nil) != (want == nil) {
		t.Fatalf("CompileNew(%s%v) = %v, want %v", r.Schema, r.Checks, err, want)
	}
	if err != nil {
		return
	}
	for _, v := range values {
		want := accepts(mustRead(t, v))
		err := c.Check(v, new(Budget))
		if (err == nil) != want || strings.Contains(fmt.Sprint(err), "limit exceeded") {
			t.Fatalf("%s%v: Check(%.300s) = %v, want accepted = %v", r.Schema, r.Checks, v.Data, err, want)
		}
		seen[want]++
	}
}

func (seen verdicts) requireBoth(t *testing.T) {
	t.Helper()
	if 10*min(seen[true], seen[false]) <= seen[true]+seen[false] {
		t.Errorf("verdicts = %v, want over a tenth of each kind", seen)
	}
}

// sources generates JSON values (Ⓥ), schemas (Ⓢ) and CEL conditions (Ⓑ). Bounds have a type and
// keys have one case, so the guards against ambiguity reject nothing. Arithmetic mixes no types of
// numbers and divides only integers, because the operators otherwise differ from CEL's on purpose.
var sources = grammar{
	'ⓝ': {"0", "1", "2", "-1", "1.0", "10", "1e1", "0.1", "2.5", "-0.0", "18446744073709551615"},
	'ⓣ': {`"a"`, `"b"`, `""`, `"ab"`, `"a,b"`, `"é"`, `"("`},
	'ⓥ': {"ⓝ", "ⓣ", "ⓝ", "ⓣ", "true", "null"},
	'Ⓥ': {"ⓥ", "ⓥ", "ⓝ", "ⓣ", "Ⓓ", "Ⓓ"},
	'Ⓓ': {"[]", "{}", "[Ⓥ]", "[Ⓥ,Ⓥ]", "[ⓝ,ⓝ,ⓝ]", "[ⓣ,ⓣ]", `{"a":Ⓥ}`, `{"a":Ⓥ,"b":Ⓥ}`,
		`{"b":Ⓥ,"c":Ⓥ}`, "[Ⓥ,Ⓥ,Ⓥ," + repeat(20, "10§") + "]"},

	'Ⓢ': {"{ⓚ}", "{ⓚ}", "{Ⓚ}", "{Ⓚ}", "{Ⓚ,Ⓚ}", "{Ⓚ,ⓚ}", "true", "false"},
	'ⓚ': {`"type":"integer"`, `"type":["string","null"]`, `"type":"object"`, `"type":"array"`,
		`"type":"boolean"`, `"const":Ⓥ`, `"enum":[Ⓥ,Ⓥ,ⓝ,ⓣ]`, `"type":"number","minimum":ⓝ`,
		`"type":"string","pattern":"^a"`, `"format":"regex"`, `"format":"hostname"`,
		`"uniqueItems":true`, `"required":["a"]`, `"minItems":2`, `"dependentRequired":{"a":["b"]}`},
	'Ⓚ': {"ⓚ", `"not":Ⓢ`, `"allOf":[Ⓢ,Ⓢ]`, `"anyOf":[Ⓢ,Ⓢ]`, `"oneOf":[Ⓢ,Ⓢ,Ⓢ]`,
		`"anyOf":[` + repeat(8, `{"const":ⓥ}`) + `,Ⓢ]`, `"oneOf":[Ⓢ,` + repeat(8, `{"enum":[ⓥ]}`) + `]`,
		`"if":Ⓢ,"then":Ⓢ,"else":Ⓢ`, `"items":Ⓢ`, `"items":[Ⓢ],"additionalItems":Ⓢ`,
		`"prefixItems":[Ⓢ]`, `"contains":Ⓢ`, `"contains":Ⓢ,"maxContains":1`,
		`"properties":{"a":Ⓢ,"b":Ⓢ}`, `"patternProperties":{"^[ab]":Ⓢ}`, `"additionalProperties":Ⓢ`,
		`"propertyNames":Ⓢ`, `"dependentSchemas":{"a":Ⓢ}`, `"dependencies":{"b":Ⓢ}`,
		`"unevaluatedProperties":Ⓢ,"anyOf":[{"properties":{"a":Ⓢ}},Ⓢ]`,
		`"unevaluatedItems":Ⓢ,"allOf":[{"prefixItems":[Ⓢ]},Ⓢ]`, `"$ref":"#"`, `"$ref":"#/definitions/d"`},
	'ⓓ': {"", "", `"$schema":"http://json-schema.org/draft-07/schema#",`,
		`"$schema":"https://json-schema.org/draft/2019-09/schema",`},

	'Ⓑ': {"Ⓐ == Ⓐ", "Ⓐ != Ⓐ", "Ⓛ == Ⓛ", "Ⓣ < Ⓣ", "Ⓝ <= Ⓝ", "Ⓐ in Ⓛ", "Ⓐ in Ⓐ", "!(Ⓑ)", "(Ⓑ || Ⓑ)",
		"(Ⓑ && Ⓑ)", "has(value.v.a)", "Ⓛ.all(x, x != Ⓐ)", "Ⓐ.exists(x, x == Ⓐ)",
		"Ⓛ.exists_one(x, x in Ⓛ)", "sets.contains(Ⓛ, Ⓛ)", "sets.intersects(Ⓛ, Ⓐ)",
		"sets.equivalent(Ⓛ, Ⓛ)", "Ⓛ.hasAll(Ⓛ)", "Ⓛ.hasAny(Ⓛ)", "Ⓛ.hasOnly(Ⓛ)", "Ⓛ.hasExactly(Ⓛ)",
		"Ⓣ.matches(Ⓣ)", "matches(Ⓐ, '^a')", "Ⓣ.contains(Ⓣ)", "Ⓐ.startsWith(Ⓣ)", "type(Ⓐ) == map",
		"value.v.?a == value.w.?a", "optional.ofNonZeroValue(Ⓐ).hasValue()"},
	'Ⓐ': {"value.v", "value.w", "dyn(Ⓛ)", "dyn(Ⓣ)", "dyn(Ⓝ)", "dyn({'a': Ⓐ})", "dyn(Ⓛ[0])",
		"dyn({Ⓣ: Ⓐ}).a", "(Ⓑ ? Ⓐ : Ⓐ)", "value[?Ⓣ].orValue(Ⓐ)", "dyn(Ⓐ + dyn(Ⓣ))", "value.l[Ⓝ]",
		"dyn(Ⓐ + dyn(Ⓛ))", "dyn(value.v + value.v)"},
	'Ⓛ': {"value.l", "value.m", "[Ⓐ, Ⓐ]", "[1, 'a']", "[?value.v.?a]", "(Ⓛ + Ⓛ)", "Ⓛ.distinct()",
		"Ⓛ.map(x, dyn([x]))", "Ⓛ.filter(x, x != Ⓐ)", "dyn(Ⓛ).sort()", "Ⓛ.sortBy(x, string(x))",
		"Ⓛ.reverse()", "Ⓛ.flatten()", "Ⓛ.slice(0, 1)", "dyn(Ⓣ.split(Ⓣ))", "dyn(lists.range(3))"},
	'Ⓣ': {"value.t", "ⓣ", "(Ⓣ + Ⓣ)", "Ⓣ.replace(Ⓣ, Ⓣ)", "Ⓣ.replace(Ⓣ, Ⓣ, 1)", "Ⓛ.join(Ⓣ)",
		"'%s'.format([Ⓐ])", "string(Ⓐ)", "Ⓣ.trim()", "Ⓣ.substring(1)", "string(bytes(Ⓣ))"},
	'Ⓝ': {"value.n", "1", "size(Ⓐ)", "size(Ⓛ)", "int(Ⓐ)", "int('2')", "(int(Ⓝ) / int(Ⓝ))", "Ⓣ.indexOf(Ⓣ)",
		"math.greatest(dyn(Ⓛ))", "timestamp(Ⓝ).getHours('+01:00')"},
}

// randomValues returns documents of the given form. Every other one is parsed as YAML.
func randomValues(r *rand.Rand, form string) (values []*Value) {
	for i := range 40 {
		values = append(values, valueOf(strings.Repeat("--- ", i%2)+sources.expand(r, form, 6)))
	}
	return values
}

func TestRandomSchemasAgreeWithLibrary(t *testing.T) {
	t.Parallel()
	r, seen := rand.New(rand.NewPCG(1, 1)), verdicts{}
	for range longtest.Pick(3, 100) {
		values := randomValues(r, "Ⓓ")
		for range 100 {
			text := sources.expand(r, `{ⓓ"definitions":{"d":Ⓢ},Ⓚ,Ⓚ}`, 5)
			seen.compare(t, schemaRule(text), values)
		}
	}
	seen.requireBoth(t)
}

// The gates behave differently once the library holds many errors.
func TestDiscardingErrorsKeepsVerdicts(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(2, 2))
	values := randomValues(r, "Ⓓ")
	for range longtest.Pick(300, 10_000) {
		text := sources.expand(r, `{"definitions":{"d":Ⓢ},Ⓚ,Ⓚ}`, 5)
		s, err := compileSchema([]byte(text), nil)
		if err != nil {
			continue
		}
		for _, v := range values {
			in, left := mustRead(t, v), maxCheckWork
			want := s.check(in, &left)
			s.run = schemaRun{input: in, left: maxCheckWork, kept: maxKeptErrors}
			if got := s.root.Validate(in.value); (got == nil) != (want == nil) {
				t.Fatalf("%s accepts %s = %v, want the verdict %v", text, v.Data, got == nil, want)
			}
		}
	}
}

func TestRandomChecksAgreeWithLibrary(t *testing.T) {
	t.Parallel()
	r, seen := rand.New(rand.NewPCG(3, 3)), verdicts{}
	for range longtest.Pick(3, 100) {
		values := randomValues(r, `{"v":Ⓥ,"w":Ⓓ,"l":[Ⓥ,Ⓥ],"m":[ⓝ,ⓝ,ⓝ],"t":ⓣ,"n":ⓝ}`)
		for range 100 {
			seen.compare(t, celRule(sources.expand(r, "Ⓑ", 2+r.IntN(3))), values)
		}
	}
	seen.requireBoth(t)
}

// The default run of the random test is too short to reach every kind of condition.
func TestEveryKindOfConditionAgreesWithLibrary(t *testing.T) {
	t.Parallel()
	r, seen := rand.New(rand.NewPCG(6, 6)), verdicts{}
	values := randomValues(r, `{"v":Ⓓ,"w":Ⓓ,"l":[ⓝ,ⓥ],"m":[ⓝ,ⓝ,ⓝ],"t":ⓣ,"n":ⓝ}`)
	for _, form := range sources['Ⓑ'] {
		form = strings.Replace(form, "Ⓛ", "value.m", 1)
		seen.compare(t, celRule(sources.expand(r, form, 0)), values)
	}
	seen.requireBoth(t)
}

func TestLargestDocumentsAgreeWithLibraries(t *testing.T) {
	t.Parallel()
	each := func(item string) Rule { return schemaRule(`{"properties":{"routes":{"items":` + item + `}}}`) }
	rules := []Rule{
		celRule("value.routes.all(r, r.port > 0 && r.zone in value.zones)"),
		celRule("value.routes.filter(r, r.port > 0).map(r, [r]).size() == size(value.routes)"),
		celRule("value.routes.all(r, size(value.routes) > 1 && r.host.matches('^[a-z0-9]{1,253}$'))"),
		celRule("value.deep == value.deep && !text.contains('!')"),
		each(`{"required":["host"],"properties":{"port":{"type":"integer","minimum":1}}}`),
		each(`{"properties":{"zone":{"enum":` + listOf(250, `"z§"`) + `}}}`),
		each(`{"properties":{"host":{"type":"string","pattern":"^[a-z0-9]{1,253}$"}}}`),
		schemaRule(`{"items":{"$ref":"#"},"additionalProperties":{"$ref":"#"},"not":{"const":"!"}}`),
	}
	seen := verdicts{}
	for seed := range uint64(longtest.Pick(2, 6)) {
		r := rand.New(rand.NewPCG(seed, 4))
		const reserved = 4000 // bytes for everything but the routes
		var routes []string
		for size := reserved; size < longtest.PickQuick(MaxValue/8, MaxValue); {
			routes = append(routes, fmt.Sprintf(`{"host":"h%d","port":%d,"zone":"z%d","more":%s}`,
				len(routes), 1+r.IntN(9999), r.IntN(100), sources.expand(r, "Ⓥ", 3)))
			size += len(routes[len(routes)-1]) + 1
		}
		if seed%2 == 1 {
			routes[r.IntN(len(routes))] = `{"host":"!","port":0,"zone":"moon"}`
		}
		text := fmt.Sprintf(`%s{"deep":%s,"zones":%s,"routes":[%s]}`, strings.Repeat("--- ", r.IntN(2)),
			nest(maxDepth-1, "[", "1", "]"), listOf(100, `"z§"`), strings.Join(routes, ","))
		values := []*Value{valueOf(text)}
		for _, rule := range rules {
			seen.compare(t, rule, values)
		}
	}
	seen.requireBoth(t)
}

func comparePattern(t *testing.T, expression string, texts ...string) {
	t.Helper()
	p, err := compilePattern(expression, new(Budget).spendCompiling)
	if OnlyIfNew(err) {
		return
	}
	re, want := regexp.Compile(expression)
	if (err == nil) != (want == nil) {
		t.Fatalf("compilePattern(%q) = %v, want %v", expression, err, want)
	}
	if err != nil {
		return
	}
	for _, text := range texts {
		if got, used := p.match(text, maxCheckWork); used <= maxCheckWork && got != re.MatchString(text) {
			t.Fatalf("%q matches %q = %v, want %v", expression, text, got, !got)
		}
	}
}

func TestRandomPatternsAgreeWithRegexp(t *testing.T) {
	t.Parallel()
	g := grammar{
		'Ⓟ': {"ⓟ", "ⓅⓅ", "ⓟⓅⓟ", "(Ⓟ|Ⓟ)", "(Ⓟ)*", "(?:Ⓟ)+?", "(Ⓟ){0,2}", "(?i:Ⓟ)", "(?ms:Ⓟ)", "^Ⓟ$"},
		'ⓟ': {"a", "k", "é", ".", "^", "$", `\b`, `\B`, `\z`, "[^a]", `\w`, `\s`, "", `[^\s\S]`, "*"},
		'ⓣ': {"", "aⓣ", "aⓣ", "kⓣ", "Kⓣ", "Éⓣ", " ⓣ", "\nⓣ"},
	}
	r := rand.New(rand.NewPCG(5, 5))
	texts := []string{"", "\xff", "a\xc3", "\u212a"}
	for i := range 40 {
		texts = append(texts, g.expand(r, "ⓣ", 1+i%5))
	}
	for range longtest.Pick(2000, 100_000) {
		comparePattern(t, g.expand(r, "Ⓟ", 4), texts...)
	}
}

func FuzzPattern(f *testing.F) {
	f.Add(`(?i)^[a-\x{100}]{1,3}\b`, "Ab c")
	f.Fuzz(func(t *testing.T, expression, text string) { comparePattern(t, expression, text) })
}
