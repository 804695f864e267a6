package validation

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/strata-coord/strata/internal/document"
)

// checkWithin applies a rule with a smaller limit than maxCheckWork, which keeps the tests quick.
// It returns the reason for a rejection, or "".
func checkWithin(t *testing.T, left work, r Rule, value string) string {
	t.Helper()
	c, in := mustCompile(t, r), mustRead(t, valueOf(value))
	bad := checkAll(c.checks, "/app", in, &left)
	if c.schema != nil {
		bad = c.schema.check(in, &left)
	}
	if bad == nil {
		return ""
	}
	return bad.Reason
}

const smallLimit = maxCheckWork / 200

type ruleCase struct {
	rule  Rule
	value string
}

func TestLinearChecksTakeLittleWork(t *testing.T) {
	t.Parallel()
	numbers, names := listOf(3000, "§"), listOf(3000, `"n§"`)
	for name, x := range map[string]ruleCase{
		"enum of strings":    {schemaRule(`{"items":{"enum":` + names + `}}`), names},
		"enum of numbers":    {schemaRule(`{"items":{"enum":` + numbers + `}}`), numbers},
		"oneOf of constants": {schemaRule(`{"items":{"oneOf":` + listOf(50, `{"const":§}`) + `}}`), listOf(2000, "49")},
		"anyOf of constants": {schemaRule(`{"items":{"anyOf":` + listOf(50, `{"const":§}`) + `}}`), listOf(2000, "49")},
		"absent dependency":  {schemaRule(`{"items":{"dependentRequired":{"a":` + names + `}}}`), listOf(3000, "{}")},
		"unique objects":     {schemaRule(`{"uniqueItems":true}`), listOf(3000, `{"a":[§]}`)},
		"unique NaNs":        {schemaRule(`{"uniqueItems":true}`), "--- " + listOf(30, ".nan")},
		"long repetition":    {schemaRule(`{"items":{"pattern":"^\\w{1,900}$"}}`), names},
		"patterns as values": {schemaRule(`{"items":{"format":"regex"}}`), listOf(999, `"a{999}"`)},
		"literal hyphens":    {schemaRule(`{"items":{"format":"regex"}}`), listOf(999, `"(?i)a-中"`)},
		"map":                {celRule("value.map(x, [x]).size() == size(value)"), numbers},
		"distinct names":     {celRule("value.distinct() == value"), names},
		"distinct numbers":   {celRule("value.distinct() == value"), numbers},
		"sort":               {celRule("value.sort() == value"), numbers},
		"document in a loop": {celRule("value.all(x, size(dyn(value)) > size([value]))"), numbers},
		"computed pattern":   {celRule("value.all(x, x.matches(value[0] + '|n{1,400}'))"), names},
	} {
		if got := checkWithin(t, smallLimit, x.rule, x.value); got != "" {
			t.Errorf("%s: check = %q, want success", name, got)
		}
	}
}

func TestExpensiveSchemasStopAtLimit(t *testing.T) {
	t.Parallel()
	often := func(s string) Rule {
		return schemaRule(`{"$defs":{"d":` + s + `},"allOf":` + listOf(200, `{"$ref":"#/$defs/d"}`) + `}`)
	}
	numbers, object := listOf(1000, "§"), "{"+repeat(1000, `"k§":1`)+"}"
	deep := nest(40, `{"a":`, "1", "}")
	twice := `{"type":"object","anyOf":` + listOf(2, `{"properties":{"a":{"$ref":"#"}}}`) + `}`
	text := toJSON(strings.Repeat("a", 10_000))
	for name, x := range map[string]ruleCase{
		"recursion":          {schemaRule(twice), deep},
		"negated recursion":  {schemaRule(`{"not":` + strings.ReplaceAll(twice, "#", "#/not") + `}`), deep},
		"failing constants":  {often(`{"contains":{"const":999}}`), numbers},
		"Boolean subschemas": {often(`{"items":true}`), numbers},
		"large constant":     {often(`{"const":` + numbers + `}`), numbers},
		"unique items":       {often(`{"uniqueItems":true}`), numbers},
		"keys":               {often(`{"type":"object"}`), object},
		"required names":     {often(`{"not":{"required":` + listOf(6000, `"k§"`) + `}}`), "{}"},
		"present dependency": {often(`{"not":{"dependentRequired":{"a":` + listOf(6000, `"k§"`) + `}}}`), `{"a":1}`},
		"format":             {often(`{"format":"uri-reference"}`), text},
		"pattern":            {schemaRule(`{"pattern":"(a?){500}b"}`), text},
		"folded ranges":      {schemaRule(`{"format":"regex"}`), toJSON(repeat(9, `(?i)[b-\x{1e900}]`))},
		"unevaluated items": {
			schemaRule(`{"unevaluatedItems":true,"allOf":` + listOf(200, "true") + `}`), numbers},
	} {
		if got := checkWithin(t, smallLimit/2, x.rule, x.value); got != errCheckWork.Error() {
			t.Errorf("%s: check = %.200q, want %q", name, got, errCheckWork)
		}
	}
}

func TestExpensiveChecksStopAtLimit(t *testing.T) {
	t.Parallel()
	value := fmt.Sprintf(`{"l":%s,"objects":%s,"s":%q,"long":%q}`, listOf(1000, "§"),
		listOf(1000, `{"a":§}`), strings.Repeat("a", 20_000), strings.Repeat("a", 200_000))
	for want, expressions := range map[string][]string{
		"work limit exceeded": {
			"value.l.all(a, value.l.all(b, true))",
			"value.l.all(a, a in value.l && !(-1 in value.l))",
			"value.l.all(a, value == value)",
			"value.l.all(a, value in [value])",
			"value.l.all(a, value.?l == value.?l)",
			"value.l.all(a, size(value.s) > 0)",
			"value.l.all(a, value.long + value.s != '')",
			"value.l.all(a, value.s.lowerAscii() != '')",
			"value.l.all(a, value[?value.s].orValue(true))",
			"value.l.all(a, value.l.sort()[0] == 0)",
			"value.l.all(a, [value.l].flatten()[0] == 0)",
			"value.l.all(a, math.least(value.l) == 0)",
			"value.l.all(a, '%s'.format([value.l]) != '')",
			"value.objects.distinct() != []",
			"sets.equivalent(value.l, value.l)",
			"value.s.indexOf(value.s + 'b') < 0",
			"value.s.matches('(a?){200}b')",
			"value.long.split('') != []",
		},
		"memory limit exceeded": {
			"value.s.replace('a', value.s) != ''",
			"value.l.map(a, '').join(value.long) != ''",
			"value.l.map(a, value.long) != []",
			"[value]" + strings.Repeat(".map(a, [a, a])", 12) + " != []",
			"[[value]]" + strings.Repeat(".map(a, a + a)", 12) + " != []",
		},
	} {
		for _, expression := range expressions {
			got := checkWithin(t, smallLimit, celRule(expression+" || true"), value)
			if !strings.Contains(got, want) {
				t.Errorf("%s: check = %q, want %q", expression, got, want)
			}
		}
	}
}

func TestWrongValueIsExplainedCheaply(t *testing.T) {
	t.Parallel()
	codes := `{"oneOf":` + listOf(250, `{"const":"c§"}`) + `}`
	for name, x := range map[string]ruleCase{
		"list":         {schemaRule(`{"items":` + codes + `}`), listOf(5000, `"x"`)},
		"nested lists": {schemaRule(`{"items":{"items":` + codes + `}}`), listOf(500, listOf(10, "1"))},
		"object":       {schemaRule(`{"additionalProperties":` + codes + `}`), "{" + repeat(5000, `"k§":1`) + "}"},
	} {
		got := checkWithin(t, smallLimit, x.rule, x.value)
		if !strings.Contains(got, "must be 'c0'") || !strings.HasSuffix(got, "not shown; and 19 more") {
			t.Errorf("%s: check = %q, want the first alternatives and a count", name, got)
		}
		if len(got) > 2*maxAlternativesText {
			t.Errorf("%s: the message has %d bytes, want at most %d", name, len(got), 2*maxAlternativesText)
		}
	}
}

func TestViolationIsExplainedAfterManyFailedAlternatives(t *testing.T) {
	t.Parallel()
	r := schemaRule(`{"if":{"items":false},"else":{"items":{"type":"string"}}}`)
	const want = "got number, want string"
	if got := checkWithin(t, maxCheckWork, r, listOf(maxKeptErrors, "1")); got != want {
		t.Errorf("check = %q, want %q", got, want)
	}
}

func countErrors(e *jsonschema.ValidationError) int {
	n := 1
	for _, cause := range e.Causes {
		n += countErrors(cause)
	}
	return n
}

func TestFailedAlternativesKeepFewErrors(t *testing.T) {
	t.Parallel()
	s := mustCompile(t, schemaRule(`{"contains":{"anyOf":`+listOf(100, `{"minLength":2}`)+`}}`)).schema
	in := mustRead(t, valueOf(listOf(500, `"x"`)))
	s.run = schemaRun{input: in, left: maxCheckWork}
	if got := countErrors(s.root.Validate(in.value).(*jsonschema.ValidationError)); got > 2*maxKeptErrors {
		t.Errorf("Validate returned %d errors, want about %d", got, maxKeptErrors)
	}
}

func TestExpensiveNewRulesAreRefused(t *testing.T) {
	t.Parallel()
	for name, r := range map[string]Rule{
		"repetitions":     schemaRule(`{"pattern":"` + strings.Repeat("a{1000}", 2000) + `"}`),
		"folded ranges":   schemaRule(`{"patternProperties":{"` + repeat(999, `[b-\\x{1e900}]`) + `":{}}}`),
		"many subschemas": schemaRule(`{"allOf":` + listOf(30_000, "{}") + `}`),
		"deep subschemas": schemaRule(nest(3000, `{"not":`, "{}", "}")),
		"huge numbers":    schemaRule(`{"allOf":` + listOf(100, `{"minimum":1e999999}`) + `}`),
		"unusual targets": schemaRule(`{"x":` + listOf(4000, "{}") + `,"allOf":` + listOf(4000, `{"$ref":"#/x/§"}`) + `}`),
		"doubling types":  celRule("[1]" + strings.Repeat(".map(a, {a: a})", 30) + " != []"),
		"CEL pattern":     celRule("text.matches('(?:" + strings.Repeat("a", 3000) + "){1000}')"),
	} {
		if _, err := CompileNew("/app", r, new(Budget)); !errors.Is(err, errCompileWork) {
			t.Errorf("%s: CompileNew = %.200v, want %v", name, err, errCompileWork)
		}
	}
}

func TestCompileLimitAdmitsLargestOrdinarySchema(t *testing.T) {
	t.Parallel()
	const property = `"key§":{"type":"string"}`
	text := `{"properties":{` + repeat(MaxRule/len(property), property) + `}}`
	source, _ := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if got := schemaCompileWork(source); got > maxCompileWork {
		t.Errorf("schemaCompileWork = %d, want at most %d", got, maxCompileWork)
	}
}

func TestOnlyNewRulesAreRestricted(t *testing.T) {
	t.Parallel()
	const draft7 = `"$schema":"http://json-schema.org/draft-07/schema#",`
	for text, want := range map[string]string{
		`{"maximum":1e200000}`:                                        "work limit",
		`{"items":{"$ref":"pool.json"}}`:                              "pool.json",
		`{"items":{"$ref":"rule"}}`:                                   "reference rule",
		`{"properties":{"a/~ é":{"anyOf":[{"$ref":"../a.json#"}]}}}`:  "../a.json",
		`{"$defs":{"a":{}},"$ref":"pool.json#/$defs/a"}`:              "pool.json",
		`{"$id":"app.json","items":{"$ref":"pool.json"}}`:             "pool.json",
		`{"$id":"urn:x:app","items":{"$ref":"pool.json"}}`:            "pool.json",
		`{` + draft7 + `"$id":"https://x.test/a","$ref":"pool.json"}`: "pool.json",

		`{"items":{"$ref":"#"}}`:                                                              "",
		`{"const":{"$ref":"pool.json"}}`:                                                      "",
		`{"$id":"app.json","items":{"$ref":"./app.json"}}`:                                    "",
		`{"$id":"dir/app.json","items":{"$ref":"dir/app.json"}}`:                              "",
		`{"$id":"urn:x:app","items":{"$ref":"urn:x:app"}}`:                                    "",
		`{"$ref":"http://json-schema.org/draft-07/schema#"}`:                                  "",
		`{"$id":"https://x.test/a","$ref":"b","$defs":{"b":{"$id":"b"}}}`:                     "",
		`{"$schema":"http://json-schema.org/draft-04/schema#","id":"a","items":{"$ref":"a"}}`: "",
	} {
		if _, err := CompileStored("/app", schemaRule(text)); err != nil {
			t.Errorf("CompileStored(%s): %v", text, err)
		}
		_, err := CompileNew("/app", schemaRule(text), new(Budget))
		if want == "" && err != nil || want != "" && !(OnlyIfNew(err) && strings.Contains(err.Error(), want)) {
			t.Errorf("CompileNew(%s) = %v, want %q", text, err, want)
		}
	}
}

func TestLookaroundRefusalNamesRemedy(t *testing.T) {
	t.Parallel()
	for _, r := range []Rule{
		schemaRule(`{"pattern":"^(?!tmp)"}`), schemaRule(`{"patternProperties":{"(?<=a)b":{}}}`),
		celRule("text.matches('(?=a)')"),
	} {
		_, err := CompileNew("/app", r, new(Budget))
		if !strings.Contains(fmt.Sprint(err), "combine separate patterns") {
			t.Errorf("CompileNew(%s) = %v, want a remedy", toJSON(r), err)
		}
	}
}

// workOf returns the work of checking one value against the rules.
func workOf(t *testing.T, text string, rules ...Rule) work {
	t.Helper()
	var b Budget
	v := valueOf(text)
	for _, r := range rules {
		if err := mustCompile(t, r).Check(v, &b); err != nil {
			t.Fatal(err)
		}
	}
	return b.used
}

func TestBudgetAdmitsLargestRelease(t *testing.T) {
	t.Parallel()
	const paths, bytes = 1000, 4 << 20
	densest := "--- " + listOf(bytes/paths/2, "1")
	used := workOf(t, densest, schemaRule(`{"type":"array"}`), celRule("value.all(x, x > 0)"),
		schemaRule(`{"items":{"type":"integer","minimum":1,"maximum":9}}`))
	if paths*used > maxTxnWork {
		t.Errorf("the release takes %d units, want at most %d", paths*used, maxTxnWork)
	}
}

func TestBudgetCountsEveryKindOfWork(t *testing.T) {
	t.Parallel()
	yaml := Rule{Format: document.YAML}
	for name, x := range map[string]ruleCase{
		"aliases":          {yaml, "a: &a " + listOf(100, "1") + "\nb: " + listOf(100, "*a")},
		"discarded merges": {yaml, "a: &a {k: " + listOf(100, "1") + "}\n<<: " + listOf(100, "*a")},
		"long numbers":     {yaml, "a: &a 0." + strings.Repeat("1", 5000) + "\nb: " + listOf(100, "*a")},
		"references":       {Rule{Format: document.DotEnv}, "A=a\n" + strings.Repeat("A=${A}${A}\n", 22)},
		"JSON":             {Rule{Format: document.JSON}, listOf(10_000, "1")},
		"schema":           {schemaRule(`{"items":{"allOf":` + listOf(200, "{}") + `}}`), listOf(200, "1")},
		"check":            {celRule("value.all(a, value.all(b, a == b))"), listOf(200, "1")},
	} {
		b := Budget{used: maxTxnWork - smallLimit}
		err := mustCompile(t, x.rule).Check(valueOf(x.value), &b)
		if !strings.Contains(fmt.Sprint(err), errTxnWork.Error()) {
			t.Errorf("%s: Check = %v, want %v", name, err, errTxnWork)
		}
	}
}
