package filesync_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/filesync"
)

// evaluator renders templates in memory.
type evaluator struct {
	*fixture
	syncer *filesync.Syncer
}

func newEvaluator(t *testing.T) evaluator {
	l := newFixture(t)
	s, err := filesync.New(filesync.Config{Tree: tree{l.Tier}, Targets: oneTarget("/a", l.file("a"))})
	l.must(err)
	return evaluator{l, s}
}

// evaluate renders a template, or a single action without its braces.
func (e evaluator) evaluate(text string) (string, error) {
	if !strings.Contains(text, "{{") {
		text = "{{ " + text + " }}"
	}
	return e.syncer.Execute(e.t.Context(), text)
}

// expectResults checks the output of each template.
func (e evaluator) expectResults(cases map[string]string) {
	e.t.Helper()
	for text, want := range cases {
		if got, err := e.evaluate(text); err != nil || got != want {
			e.t.Errorf("%s = %q, %v; want %q", text, got, err, want)
		}
	}
}

// expectFailures checks that each template fails with the given message.
func (e evaluator) expectFailures(want string, templates ...string) {
	e.t.Helper()
	for _, text := range templates {
		if got, err := e.evaluate(text); err == nil || !strings.Contains(err.Error(), want) {
			e.t.Errorf("%s = %.80q, %v; want an error with %q", text, got, err, want)
		}
	}
}

const (
	null     = `(index (dict) "missing")`
	nullList = `(list 1 ` + null + `)`
	someList = `(list 1 2)`
	someMap  = `(dict "a" 1)`
)

// parameter is a kind of parameter, with a usable argument and unusable ones.
type parameter struct {
	usable   string
	unusable []string
}

func parameters() map[string]parameter {
	notNumbers := []string{`"10k"`, `"0x10"`, `"1_000"`, `"1 2"`, `"NaN"`, `"Inf"`, `"1e999"`, `true`,
		someList, someMap, `(fromYaml ".inf")`}
	notFloats := slices.Concat(notNumbers, []string{null, `""`, `"\n"`})
	notIntegers := slices.Concat(notFloats, []string{`0.5`, `"7.5"`, `(fromYaml "1.50")`, `1e30`,
		`"9223372036854775808"`, `(fromYaml "9223372036854775808")`})
	notStrings := []string{null, `true`, `7`, someList, someMap}
	text := func(usable string, unusable ...string) parameter {
		return parameter{usable, slices.Concat(notStrings, unusable)}
	}
	return map[string]parameter{
		"any":       {usable: `1`}, // there is no unusable argument
		"bool":      {`true`, []string{null, `"off"`, `"true"`, `1`}},
		"condition": {`true`, []string{`"off"`, `"No"`, `"FALSE\n"`}},
		"number":    {`"7\n"`, notNumbers}, // may be null or empty
		"float":     {`"7.5\n"`, notFloats},
		"int":       {`"7\n"`, notIntegers},
		"low":       {`1`, notIntegers},
		"size":      {`7`, append([]string{`0`, `-1`}, notIntegers...)},
		"count":     {`7`, append([]string{`-1`, `4000000000`}, notIntegers...)},
		"bound":     {`7`, append([]string{`4000000000`, `9223372036854775807`}, notIntegers...)},
		"divisor":   {`7`, append([]string{`0`}, notIntegers...)},
		"fdivisor":  {`0.5`, append([]string{`0`}, notFloats...)},
		"octal":     {`"0644\n"`, append([]string{`"9"`, `1.5`}, notNumbers...)},
		"ordered":   {`1`, []string{null, `"1k"`, `""`, `true`, someList}},
		"equatable": {`1`, []string{null, `"1"`, `true`, someList}},
		"printable": {`1`, []string{null, nullList}},
		"items":     {someList, []string{null, nullList, someMap}},
		"list":      {someList, []string{null, `"a"`, `7`, `(fromYaml "1.50")`, someMap}},
		"list?":     {someList, []string{`"a"`, `7`, someMap}}, // may be null
		"map":       {someMap, []string{null, `"a"`, `7`, someList}},
		"map?":      {someMap, []string{`"a"`, `7`, someList}}, // may be null
		"url":       {`(dict "host" "a")`, []string{null, `"a"`, `(dict "host" 7)`}},
		"jsonable":  {someMap, []string{`(fromYaml "a: 01234")`, `(fromYaml ".inf")`, `"\xff"`}},
		"time":      {`(toDate "2006" "2020")`, []string{null, `"2020"`, `7`}},
		"span":      {`"2h\n"`, []string{null, `"2 hours"`, `""`, `0.5`, someList}},
		"string":    text(`"abcdefgh"`),
		"format":    text(`"%v"`, `"%"`, `"%z"`, `"%d %d"`, `"none"`, `"%[2]d"`, `"%4000000000d"`),
		"regexp":    text(`"a+"`, `"("`),
		"base64":    text(`"YQ==\n"`, `"YQ"`, `"!"`),
		"base32":    text(`"ME======\n"`, `"ME"`, `"!"`),
		"document":  text(`"1"`, `"[a"`),
		"pairs":     text(`"a=1"`, `"[a"`),
		"layout":    text(`"2006"`, `"Jan 2"`),
		"year":      text(`"2020"`, `"soon"`, `""`),
		"offset":    text(`"1h"`, `"soon"`),
		"version":   text(`"1.2.3"`, `"latest"`),
		"address":   text(`"http://a/"`, `"http://a b/"`),
		"style":     text(`"long"`, `"longest"`),
		"password":  text(`"secretkey"`, `"wrong"`),
		"secret":    text(`"30tEfhuJSVRhpG97XCuWgz2okj7L8vQ1s6V9zVUPeDQ="`, `"YQ=="`, `"!"`),
		"path":      text(`"/config/a"`, `"config"`, `""`),
	}
}

// signatures lists every template function under the kinds of its parameters. A "must" function has
// the signature of its plain variant.
func signatures() map[string]string {
	return map[string]string{
		"": "hello hostname labels",

		"any":          "empty kindOf typeOf deepCopy toYaml list tuple coalesce",
		"any any":      "default deepEqual",
		"any any bool": "ternary",
		"string any":   "kindIs typeIs typeIsLike",
		"condition":    "not all any",

		"number":              "int int64 float64 atoi",
		"octal":               "toDecimal",
		"int":                 "add1 duration",
		"int int":             "add sub mul max min biggest",
		"int divisor":         "div mod",
		"low int":             "randInt",
		"float":               "add1f ceil floor",
		"float float":         "addf subf mulf maxf minf",
		"float fdivisor":      "divf",
		"float int float":     "round",
		"ordered ordered":     "lt le gt ge",
		"equatable equatable": "eq ne",
		"count":               "until",
		"low bound":           "seq",
		"low bound divisor":   "untilStep",

		"string": `trim upper lower title untitle nospace initials swapcase snakecase camelcase
			kebabcase sha1sum sha256sum sha512sum adler32sum b64enc b32enc regexQuoteMeta base dir clean
			ext isAbs osBase osDir osClean osExt osIsAbs env label`,
		"string string": `trimall trimAll trimPrefix trimSuffix contains hasPrefix hasSuffix split
			splitList`,
		"string string string": "replace",
		"string string int":    "plural",
		"string int string":    "splitn",
		"int string":           "trunc",
		"low int string":       "substr",
		"size string":          "abbrev wrap",
		"low size string":      "abbrevboth",
		"size string string":   "wrapWith",
		"count string":         "repeat indent nindent",
		"printable":            "toString",
		"printable printable":  "quote squote cat print println html js urlquery",
		"format printable":     "printf",
		"regexp string":        "regexMatch regexFind",
		"regexp string int":    "regexFindAll regexSplit",
		"regexp string string": "regexReplaceAll regexReplaceAllLiteral",

		"items":        "toStrings sortAlpha",
		"string items": "join",
		"list":         "first last rest initial reverse uniq compact",
		"list any":     "append push prepend without",
		"list list":    "concat",
		"list low low": "slice",
		"size list":    "chunk",
		"any list?":    "has",

		"printable any":  "dict",
		"map?":           "keys values",
		"map? map?":      "merge mergeOverwrite",
		"map? string":    "get unset hasKey pick omit",
		"string map?":    "pluck",
		"map string any": "set",
		"string any map": "dig",

		"base64":          "b64dec",
		"base32":          "b32dec",
		"document":        "fromJson fromYaml",
		"pairs":           "fromToml fromDotenv",
		"jsonable":        "toJson toPrettyJson toRawJson",
		"layout year":     "toDate",
		"time":            "unixEpoch",
		"offset time":     "mustDateModify must_date_modify",
		"span":            "durationRound",
		"version":         "semver",
		"version version": "semverCompare",
		"address":         "urlParse",
		"url":             "urlJoin",
		"password secret": "decryptAES",
		"path":            "value exists children services",

		"int style string string string": "derivePassword",
	}
}

func TestEveryFunctionRefusesUnusableArguments(t *testing.T) {
	e, kinds := newEvaluator(t), parameters()
	e.put("/config/a", "1")
	signatureOf := make(map[string]string)
	for signature, names := range signatures() {
		for name := range strings.FieldsSeq(names) {
			signatureOf[name], signatureOf["must"+strings.ToUpper(name[:1])+name[1:]] = signature, signature
		}
	}
	alwaysFailing := map[string]string{"fail": `fail "x"`, "buildCustomCert": `buildCustomCert "" ""`}

	for _, name := range e.syncer.FunctionNames() {
		signature, ok := signatureOf[name]
		if call := alwaysFailing[name]; call != "" {
			e.expectFailures("error calling "+name, call)
			continue
		} else if !ok {
			t.Errorf("the function %s is not tested: add it to signatures", name)
			continue
		}

		// Assign the result, so that the check of printed values cannot cause the failure.
		call := func(args []string) string { return "$x := " + name + " " + strings.Join(args, " ") }
		var usable []string
		for kind := range strings.FieldsSeq(signature) {
			usable = append(usable, kinds[kind].usable)
		}
		e.expectResults(map[string]string{call(usable): ""})
		for i, kind := range strings.Fields(signature) {
			for _, unusable := range kinds[kind].unusable {
				args := slices.Clone(usable)
				args[i] = unusable
				e.expectFailures("executing", call(args))
			}
		}
	}
}

func TestErrorsDescribeWrongArguments(t *testing.T) {
	e := newEvaluator(t)
	e.expectFailures("arguments", `sub 1`, `sub 3 2 1`, `mul`, `hello 1`, `seq`, `seq 1 2 3 4`)
	e.expectFailures("argument 2: want string, got int", `trimAll "a" 1`)
	e.expectFailures("no value", `dict "a" 1 "b"`)
	e.expectFailures("not defined", `randAlpha 4000000000`, `randBytes 4000000000`)
}

func TestArithmeticReadsTextAsDecimalNumbers(t *testing.T) {
	e := newEvaluator(t)
	e.expectResults(map[string]string{
		`mul "512\n" 2`: "1024",
		`list (int "09") (int64 " 010 ") (atoi "+8\r\n") (float64 "1.5\n")`:       "[9 10 8 1.5]",
		`list (add "2.0" "1e3" 1) (sub 1 3) (add1 "1") (max 1 "3" 2) (min 2 "1")`: "[1003 -2 2 3 1]",
		`list (div 7 2) (div -7 2) (mod -7 2) (int 2.9) (int64 -2.9) (int "2.9")`: "[3 -3 -1 2 -2 2]",
		`add "9007199254740993" 0`:    "9007199254740993",
		`int64 (fromJson "1e18")`:     "1000000000000000000",
		`toDecimal (fromYaml "0644")`: "420",
		`list (duration 90) (duration "90\n") (durationRound "25h") (durationRound 2000000001)`: "[1m30s 1m30s 1d 2s]",
		`repeat (fromYaml "2") "ab"`:        "abab",
		`slice (list 1 2 3) "1\n"`:          "[2 3]",
		`slice (list 1 2 3) 0 3`:            "[1 2 3]",
		`slice (list) 0 3 | default "none"`: "none",
		`list (until 3) (until 0) (untilStep 1 8 3) (untilStep 7 1 -3) (untilStep 7 1 3)`: "[[0 1 2] [] [1 4 7] [7 4] []]",
		`list (seq 3) (seq -1) (seq 2 2) (seq 0 2 4) (seq 4 -2 0) (seq 4 2 0) | join ","`: "1 2 3,1 0 -1,2,0 2 4,4 2 0,",
		`untilStep 9223372036854775806 9223372036854775807 5`:                             "[9223372036854775806]",
		`list (abbrev 4 "abcdef") (abbrevboth 0 4 "abcdef") (chunk 1 (list 1))`:           "[a... a... [[1]]]",
	})
	e.expectFailures(`"mulf"`, `mul (fromYaml "0.75") 100`, `div 10 2.5`, `atoi "1.5"`)
	e.expectFailures("out of range", `mul 4611686018427387904 2`, `add1 9223372036854775807`,
		`sub -9223372036854775807 2`, `mulf 1e300 1e300`, `duration 10000000000`, `int 9007199254740993.0`,
		`int64 (fromJson "1e19")`,
		`slice (append (list 1 2) 3) 0 4`, `slice (list 1 2) 2 1`, `slice (list 1) -1`,
		`seq -9223372036854775807 -9223372036854775808`, `derivePassword -1 "pin" "a" "b" "c"`)
	e.expectFailures("width", `abbrev 3 "abcdef"`, `abbrevboth 1 6 "abcdefgh"`)
}

func TestComputedNumbersHaveNoExponent(t *testing.T) {
	e := newEvaluator(t)
	for _, consumer := range []string{"print", "toString", "cat", `list | join ""`, `printf "%v"`,
		`printf "%s"`, `printf "%d"`, "toJson", "toYaml", `default 0`, `dict "a" | values | first`} {
		e.expectResults(map[string]string{`ceil (mulf 2000000 0.8) | ` + consumer: "1600000"})
	}
	e.expectResults(map[string]string{
		`1600000.0`: "1600000",
		`list (mulf -2000000 0.8) (divf 1 100000) (ceil -0.5)`:          "[-1600000 0.00001 0]",
		`list (eq (float64 1600000) 1600000) (add (float64 1600000) 1)`: "[true 1600001]",
	})
}

func TestPrintfConvertsItsOperands(t *testing.T) {
	e := newEvaluator(t)
	e.expectResults(map[string]string{
		`printf "%s:%q:%s" (fromYaml "123456") 7 true`:                           `123456:"7":true`,
		`printf "%03d %.1f %x %x %t" "7\n" "2" 255 "a" true`:                     "007 2.0 ff 61 true",
		`printf "%s %d %o" (fromYaml "1.10") (fromYaml "2.0") (fromYaml "0644")`: "1.10 2 644",
		`printf "%d" (fromYaml "18446744073709551615")`:                          "18446744073709551615",
		`printf "%[2]s %[1]q" (list "a" 1) "b"`:                                  `b ["a" "1"]`,
		`printf "%-*s|%T" (fromYaml "3") "a" 1`:                                  "a  |int",
		`printf "100%%! %s" "%!"`:                                                "100%! %!",
	})
	e.expectFailures("error calling printf", `printf "%d" 1.5`, `printf "%d" "x"`, `printf "%f" true`,
		`printf "%t" "off"`, `printf "%*d" 4000000000 1`, `printf "%.*f" -1 1`)
}

func TestFallbacksKeepFalseAndZero(t *testing.T) {
	e := newEvaluator(t)
	for value, want := range map[string]string{
		"false": "false", "0": "0", "0.0": "0.0", "off": "off", "[0]": "[0]",
		"": "x", "null": "x", "''": "x", "[]": "x", "{}": "x",
	} {
		v := `(fromYaml "a: ` + value + `")`
		e.expectResults(map[string]string{
			`index ` + v + ` "a" | default "x"`:  want,
			`coalesce (index ` + v + ` "a") "x"`: want,
			`(merge ` + v + ` (dict "a" "x")).a`: want,
		})
	}
	e.expectResults(map[string]string{
		`env "STRATA_TEST_UNSET" | int | default 5`: "5",
		`"\n" | float64 | default 5`:                "5",
		null + ` | int64 | default 5`:               "5",
		`"0" | int | default 5`:                     "0",
		`coalesce "" | default 5`:                   "5",
		`fromYaml "# empty" | default 5`:            "5",
		`default 5`:                                 "5",
		`merge (fromYaml "a: {b: 1}") (fromYaml "{a: {b: 2, c: 3}, d: }")`:   "map[a:map[b:1 c:3]]",
		`mergeOverwrite (fromYaml "a: {b: 1, c: 2}") (fromYaml "a: {b: 0}")`: "map[a:map[b:0 c:2]]",
		`merge ` + null + ` ` + someMap:                                      "map[a:1]",
	})
	e.expectFailures("null or missing", `int ""`, `atoi ""`, `float64 `+null, `int "" | add 1`,
		`int "" | quote`, nullList)
}

func TestConditionsRefuseStringsThatMeanFalse(t *testing.T) {
	e := newEvaluator(t)
	for _, word := range []string{`"off"`, `"No"`, `"FALSE\n"`, `"\ufefffalse\r\n"`, `(fromYaml "a: off").a`} {
		for _, text := range []string{
			`{{ if $v }}{{ end }}`,
			`{{ if false }}{{ else if $v }}{{ end }}`,
			`{{ if $x := $v }}{{ end }}`,
			`{{ if $v | default true }}{{ end }}`,
			`{{ if and $v true }}{{ end }}`,
			`{{ if and $v 1 true }}{{ end }}`,
			`{{ if (or false (and $v true)) }}{{ end }}`,
			`{{ if and $v true | or false }}{{ end }}`,
			`{{ $on := and $v 80 }}{{ if $on }}{{ end }}`,
			`{{ ternary "ON" "OFF" (and $v true) }}`,
			`{{ if true | and $v }}{{ end }}`,
			`{{ if and true $v }}{{ end }}`,
			`{{ if and $v (and true true) }}{{ end }}`,
			`{{ with ternary 1 0 (and $v true) }}{{ end }}`,
			`{{ not $v }}`,
			`{{ and $v true | not }}`,
			`{{ (dict "a" (not (and $v true))).a }}`,
			`{{ define "t" }}{{ end }}{{ template "t" not (and $v true) }}`,
			`{{ define "t" }}{{ range list . }}{{ if . }}{{ end }}{{ end }}{{ end }}{{ template "t" $v }}`,
		} {
			e.expectFailures(`compare the string with "eq"`, `{{ $v := `+word+` }}`+text)
		}
	}
	e.expectResults(map[string]string{
		`{{ with "Off" }}{{ . }}{{ end }}`:          "Off",
		`{{ with and "off" "no" }}{{ . }}{{ end }}`: "no",
		`or "off" "on"`:                                 "off",
		`or (and true "off") "on"`:                      "off",
		`{{ with or (and "off" 1) 2 }}{{ . }}{{ end }}`: "1",
		`all "false" (ne "false" "false")`:              "false",
		`eq ("\ufeffOff\r\n" | trim | lower) "off"`:     "true",
		`{{ range list "false" "1" }}{{ if and . (ne . "false") }}y{{ else }}n{{ end }}{{ end }}`: "ny",
		`{{ if eq (or "off" "on") "off" }}y{{ end }}`:                                             "y",
		`{{ if $x := "offline" }}{{ $x }}{{ end }}`:                                               "offline",
		`{{ if and false (fail "eager") }}{{ else }}lazy{{ end }}`:                                "lazy",
		`{{ if or nil "" }}{{ else }}n{{ end }}`:                                                  "n",
	})
}

func TestComparisonsUseValuesOrNameRemedy(t *testing.T) {
	e := newEvaluator(t)
	e.expectResults(map[string]string{
		`list (gt "512\n" "1600000\n") (gt "8080" "900") (gt "\ufeff512\n" 100) (lt "a" "b")`: "[false true true true]",
		`list (lt 1 1.0) (le 1 1.0) (gt 1 1.0) (ge 1 1.0) (le 1 1.5) (ge 2 1.5) (ne 1 1.0)`:   "[false true false true true true false]",
		`list (lt "100000000000000000001" "100000000000000000002") (le "0.1" 0.1)`:            "[true true]",
		`list (gt (fromYaml ".inf") 1) (gt (fromYaml "18446744073709551615") -1)`:             "[true true]",
		`list (eq nil nil) (eq nil "") (eq (list) nil) (eq true true) (eq "1" "1.0")`:         "[true false false true false]",
		`list (eq "a\n" "a" "a\n") (eq " " "") (ne "a\n" "b")`:                                "[true false true]",
	})
	for _, comparison := range []string{"eq", "ne", "lt", "le", "gt", "ge"} {
		e.expectFailures(`"default"`, comparison+` (int "") 0`, comparison+` 0.5 (int "")`)
		e.expectFailures(`"int"`, comparison+` "10k" 1`)
	}
	e.expectFailures(`"trim"`, `eq "off\n" "off"`, `ne "off" "\ufeffoff"`, `eq "off\n" "off" "no"`)
	e.expectFailures("cannot compare", `eq "false" false`, `eq (list) (list)`, `lt true false`, `lt (fromYaml ".nan") 1`)
	e.expectResults(map[string]string{`eq (fromYaml "18446744073709551615") 1`: "false"})
}

func TestFallbacksReplaceMissingKey(t *testing.T) {
	e := newEvaluator(t)
	e.put(apiDir+"/1", `{"addr":"10.0.0.1:80"}`)
	const declare = `{{ $v := fromYaml "{a: {b: 0}}" }}`
	for text, want := range map[string]string{
		`{{ $v.x | default 5 }} {{ default 5 $v.a.x }} {{ $v.a.b | default 5 }}`:                                 "5 5 0",
		`{{ $v.x | int | default 5 }} {{ default 5 (int ($v.a).x) }} {{ coalesce $v.x $v.y 5 }}`:                 "5 5 5",
		`{{ range services "/services/api" }}{{ .Meta.team | default "none" }} {{ .Port | default 1 }}{{ end }}`: "none 80",
		`{{ $v.x | default 5 }} {{ keys $v }}`:                                                                   "5 [a]",
	} {
		e.expectResults(map[string]string{declare + text: want})
	}
	for _, action := range []string{`$v.x`, `if $v.x }}{{ end`, `$v.x.y | default 5`, `$v.x | toJson | default 5`,
		`$v.x | int | toJson`, `$v.x | or false | default 5`, `default $v.x ""`, `"" | default $v.x`} {
		e.expectFailures(`no entry for key "x"`, declare+"{{ "+action+" }}")
	}
	e.expectFailures("Adr", `(first (services "/services/api")).Adr | default 5`)
	e.expectFailures("executing", `.Values | default 5`)
}

func TestMissingNumbersOfInstanceAreNull(t *testing.T) {
	e := newEvaluator(t)
	e.put(apiDir+"/1", `{"addr":"10.0.0.1:80","ports":{"admin":10,"metrics":11}}`)
	e.put(apiDir+"/2", `{"addr":"10.0.0.2:80","ports":{"admin":20}}`)
	e.put(apiDir+"/3", `{"addr":"10.0.0.3:80"}`)
	forEach := func(action string) string {
		return `{{ range services "/services/api" }}{{ ` + action + ` }};{{ end }}`
	}
	e.expectResults(map[string]string{
		forEach(`index .Ports "metrics" | default 9100`):  "11;9100;9100;",
		forEach(`coalesce (index .Ports "metrics") 9100`): "11;9100;9100;",
		forEach(`.Ports.metrics | default 9100`):          "11;9100;9100;",
		forEach(`hasKey .Ports "metrics"`):                "true;false;false;",
		forEach(`ne .Ports nil`):                          "true;true;false;",
		forEach(`.TTL | default "none"`):                  "none;none;none;",
	})
	e.expectFailures("null or missing", forEach(`index .Ports "metrics"`))
}

func TestComparisonWithNilTestsPresence(t *testing.T) {
	e := newEvaluator(t)
	const declare = `{{ $v := fromYaml "{port: 80, zero: 0, spelled: 1.10, items: [], none: null}" }}`
	for key, want := range map[string]string{
		"port": "true", "zero": "true", "spelled": "true", "items": "true",
		"none": "false", "missing": "false",
	} {
		for _, action := range []string{`ne (index $v "KEY") nil`, `ne nil $v.KEY`, `$v.KEY | eq nil | not`} {
			e.expectResults(map[string]string{declare + "{{ " + strings.ReplaceAll(action, "KEY", key) + " }}": want})
		}
	}
	e.expectResults(map[string]string{
		`list (eq (int "") 0 nil) (eq 0 nil 0) (eq 1 nil 0) (ne (int "") nil)`: "[true true false false]",
	})
	e.expectFailures("null or missing", `ne (int (env "STRATA_TEST_UNSET")) 0`, `eq (int "") 0 1`, `lt 1 nil`)
}

func TestAndAcceptsOffThatLaterOperandUses(t *testing.T) {
	e := newEvaluator(t)
	const declare = `{{ $x := "off" }}{{ $xy := 1 }}{{ $v := dict "a" $x "ab" 1 }}`
	condition := func(text string) string { return declare + `{{ if ` + text + ` }}y{{ end }}` }
	for _, text := range []string{
		`and $x (eq $x "off")`,
		`and $x true (ne $x "")`,
		`and $v.a (eq (lower (trim (default "" $v.a))) "off")`,
		`and (get $v "a") (get $v "a" | lower | eq "off")`,
	} {
		e.expectResults(map[string]string{condition(text): "y"})
	}
	for _, text := range []string{
		`and $x (eq $xy 1)`,
		`and $v.a (eq $v.ab 1)`,
		`and $x $v.a (eq $x "off")`,
		`and $x (lower $x)`,
		`and $x $x true`,
	} {
		e.expectFailures(`compare the string with "eq"`, condition(text))
	}
}

func TestOrderOfStringsAgreesWithEquality(t *testing.T) {
	newEvaluator(t).expectResults(map[string]string{
		`list (gt "1.10" "1.1") (le "1.10" "1.1") (lt "1.1" "1.10") (eq "1.10" "1.1")`: "[true false true false]",
		`list (le "512\n" "512") (ge "512" "512\n") (le "1.10" 1.1) (ge 1.1 "1.10")`:   "[true true true true]",
	})
}

func TestDeepCopyEqualsOriginal(t *testing.T) {
	e := newEvaluator(t)
	for _, value := range []string{`splitList "," "a,b"`, `split "," "a,b"`, `until 2`, `chunk 1 ` + nullList,
		`dict "a" (until 2) "b" nil`, `fromYaml "[1.10]"`, `services "/services/none"`, null} {
		e.expectResults(map[string]string{`{{ $v := ` + value + ` }}{{ deepEqual (deepCopy $v) $v }}`: "true"})
	}
	e.expectResults(map[string]string{
		`{{ $v := dict "a" (list (dict)) }}{{ $_ := set (first (deepCopy $v).a) "b" 1 }}{{ $v }}`: "map[a:[map[]]]",
	})
}

func TestAmbiguousNumbersNameRemedy(t *testing.T) {
	e := newEvaluator(t)
	e.expectFailures(`"toDecimal"`, `int (fromYaml "010")`, `mulf (fromYaml "-010") 2`, `printf "%d" (fromYaml "01234")`)
	e.expectFailures(`"duration"`, `durationRound (fromYaml "90")`)
	e.expectFailures(`"toString"`, `fromYaml "1.10" | upper`)
	e.expectResults(map[string]string{
		`list (fromYaml "010" | toString | int) (fromYaml "007" | int) (fromYaml "0x10" | int)`: "[10 7 16]",
		`list (duration 90 | durationRound) (durationRound 0) (mul "\ufeff512\r\n" 2)`:          "[1m 0s 1024]",
	})
}

// Visiting every item of the value would exceed the size limit.
func TestSetAndMergeDoNotTraverseValues(t *testing.T) {
	e := newEvaluator(t)
	const declare = `{{ $large := until 1000 }}{{ range 40 }}{{ $large = list $large $large }}{{ end }}`
	e.expectResults(map[string]string{
		declare + `{{ set (dict) "a" $large | len }}`:          "1",
		declare + `{{ merge (dict) (dict "a" $large) | len }}`: "1",
	})
}

// A stack overflow would crash the test, as it would a member.
func TestMapThatContainsItselfCrashesNoFunction(t *testing.T) {
	e := newEvaluator(t)
	const declare = `{{ $d := dict "n" 1 }}{{ $_ := set $d "self" $d }}`
	e.expectResults(map[string]string{declare + `{{ $d.self.self.n }}`: "1"})
	e.expectFailures("64 MiB", declare+`{{ $d }}`, declare+`{{ $_ := merge $d $d }}`)
	for _, name := range append(e.syncer.FunctionNames(), "index", "len", "call", "and", "or") {
		for _, args := range []string{`$d`, `$d $d`, `$d $d $d`, `(list $d $d) $d`} {
			_, _ = e.evaluate(declare + `{{ $_ := ` + name + ` ` + args + ` }}`)
		}
	}
}

func TestSpelledZeroIsFalse(t *testing.T) {
	e := newEvaluator(t)
	for text, want := range map[string]string{
		`{{ $z }}`:                           "0.00",
		`{{ if $z }}y{{ else }}n{{ end }}`:   "n",
		`{{ with $z }}y{{ else }}n{{ end }}`: "n",
		`{{ list (not $z) (empty $z) (any $z) (or $z 1) (and $z 1) (compact (list $z 1)) }}`: "[true true false 1 0 [1]]",
		`{{ with fromYaml "1.10" }}{{ . }} {{ or . 1 }}{{ end }}`:                            "1.10 1.10",
	} {
		e.expectResults(map[string]string{`{{ $z := fromYaml "0.00" }}` + text: want})
	}
}

func TestEncodersKeepNumbersAsWritten(t *testing.T) {
	e := newEvaluator(t)
	for _, n := range []string{"1.10", "0.0", "1e3", "1.6e+06", "12345678901234567890123", "-0", "7"} {
		e.expectResults(map[string]string{
			`fromYaml "a: [` + n + `]" | toYaml`:            "a:\n- " + n,
			`fromJson "[` + n + `]" | toJson`:               "[" + n + "]",
			`fromYaml "[` + n + `]" | deepCopy | toRawJson`: "[" + n + "]",
			`fromYaml "[` + n + `]" | toPrettyJson`:         "[\n  " + n + "\n]",
		})
	}
	for _, n := range []string{"01234", "0000", "+49", "0x1F", "1_000", ".inf"} {
		e.expectResults(map[string]string{`fromYaml "a: ` + n + `" | toYaml`: "a: " + n})
	}
	e.expectResults(map[string]string{
		`fromYaml "[0x1F, 1_000, .5]" | toJson`:                "[31,1000,0.5]",
		`fromJson "[1e-7, 1e6, 1.5e3, 1.5e+3, 1.10]" | toYaml`: "- 1.0e-07\n- 1000000.0\n- 1500.0\n- 1.5e+3\n- 1.10",
		`fromToml "a = [0o10, 0x1e5]" | toYaml`:                "a:\n- 8\n- 0x1e5",
		`fromToml "a = inf" | toYaml`:                          "a: .inf",
	})
	e.expectFailures("quote it", `fromYaml "01234" | toJson`, `fromYaml "[0000]" | toJson`,
		`fromYaml "a: +49" | toPrettyJson`)
}

func TestInstancesEncodeOnlyDocumentedFields(t *testing.T) {
	e := newEvaluator(t)
	e.put(apiDir+"/1", `{"id":"1","addr":"[fe80::1%eth0]:80","meta":{"zone":"b"}}`)
	e.put("/services/db/2", `{"id":"2","addr":"10.0.0.2"}`)
	const api, db = `(first (services "/services/api"))`, `(first (services "/services/db"))`
	e.expectResults(map[string]string{
		`list ` + api + `.Host (add1 ` + api + `.Port) (default 5432 ` + db + `.Port)`: "[fe80::1%eth0 81 5432]",
		`services "/services/api" | toJson`:                                            `[{"Addr":"[fe80::1%eth0]:80","ID":"1","Meta":{"zone":"b"},"Port":80,"Retained":false,"Version":"","Weight":1,"Zone":"b"}]`,
		`toJson ` + db:                                                                 `{"Addr":"10.0.0.2","ID":"2","Meta":{},"Port":null,"Retained":false,"Version":"","Weight":1,"Zone":""}`,
		`toYaml ` + db + ` | fromYaml | keys`:                                          "[Addr ID Meta Port Retained Version Weight Zone]",
		`services "/services/none" | toJson`:                                           "[]",
	})
	e.expectFailures("null or missing", db+".Port")
	e.expectFailures(".Addr", api, `services "/services/api" | join ","`)
}

func TestAddressCannotAddLines(t *testing.T) {
	e := newEvaluator(t)
	e.put(apiDir+"/good", `{"addr":"[fe80::1%eth0.100]:80"}`)
	e.put(apiDir+"/zone", `{"addr":"[fe80::1%a;\nother line #]:80"}`)
	e.put(apiDir+"/name\u2028line", "data in the application's own format")
	e.expectResults(map[string]string{listAPI: "[fe80::1%eth0.100]:80;"})
}

func TestHugeCountsFailTheTemplate(t *testing.T) {
	e := newEvaluator(t)
	const megabyte = `(repeat 1000000 "a")`
	e.expectFailures("64 MiB",
		`repeat 40000000 "ab"`,
		`indent 1000000 (repeat 100 "\n")`,
		`until 9000000`,
		`untilStep 9223372036854775807 -9223372036854775808 -1`,
		`seq 1000000000000 1000008000000`,
		`printf "%1000000d" (until 100)`,
		`printf (repeat 100 "%.1000000[1]f") 1`,
		`printf (repeat 100 "%[1]s") `+megabyte,
		`replace "a" `+megabyte+` (repeat 100000 "a")`,
		`regexReplaceAll "a" (repeat 100000 "a") `+megabyte,
		`wrapWith 1 `+megabyte+` (repeat 100000 "a")`,
		`join `+megabyte+` (until 100000)`,
		`repeat 9000000 "a" | split ""`,
		`{{ range 4000000000 }}{{ end }}`,
		`{{ range fromYaml "18446744073709551615" }}{{ end }}`,
		`{{ $l := until 100000 }}{{ range $l }}{{ range $l }}{{ break }}{{ end }}{{ end }}`,
		`{{ $s := `+megabyte+` }}{{ range 100 }}{{ $s }}{{ end }}`,
		`{{ $s := `+megabyte+` }}{{ range 40 }}{{ $s = cat $s $s }}{{ end }}`,
		`{{ $l := `+megabyte+` }}{{ range 40 }}{{ $l = list $l $l }}{{ end }}{{ toJson $l }}`,
		`{{ $s := `+megabyte+` }}{{ $l := list }}{{ range 100 }}{{ $l = append $l $s }}{{ end }}{{ $_ := deepCopy $l }}`,
		`until 300000 | toYaml`,
	)
	e.expectResults(map[string]string{
		`{{ range fromYaml "03" }}{{ . }}{{ end }}`: "012",
		`repeat 4000000000 "" | len`:                "0",
	})
}

func TestTemplatesOfManualRender(t *testing.T) {
	e := newEvaluator(t)
	e.put("/config/limits", "connections: 10\n")
	e.put(apiDir+"/1", `{"addr":"10.0.0.1:80"}`)
	manual, err := os.ReadFile("../../docs/file-sync.md")
	e.must(err)
	text := strings.ReplaceAll(string(manual), "\r\n", "\n")

	// Templates are in fenced blocks, in indented blocks and in code spans.
	templates := regexp.MustCompile("(?s:```gotemplate\n(.*?)```)|((?:\n    \\{\\{.*)+)|`(\\{\\{[^`]*)`")
	matches := templates.FindAllStringSubmatch(text, -1)
	if len(matches) < 4 {
		t.Errorf("found %d templates in the manual, want at least 4", len(matches))
	}
	for _, match := range matches {
		template := strings.Join(match[1:], "")
		_, err := e.evaluate(`{{ $v := dict }}` + template)
		if wantErr := strings.HasPrefix(template, "{{ fail"); (err != nil) != wantErr {
			t.Errorf("%s: error = %v, want an error only from fail", template, err)
		}
	}
}
