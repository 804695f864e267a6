package document

import (
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

// lastEntry returns the last entry of a YAML file.
func lastEntry(t *testing.T, text string) Entry {
	t.Helper()
	entries, err := ParseEntries([]byte(text))
	if err != nil || len(entries) == 0 {
		t.Fatalf("ParseEntries(%q) = %v, %v; want entries", text, entries, err)
	}
	return entries[len(entries)-1]
}

// describe returns the keys and texts of a tree, with each text in angle brackets.
func describe(n *Node) string {
	if n.IsScalar() {
		return "<" + n.Text + ">"
	}
	var items []string
	for i, item := range n.Items {
		if n.Kind == Map {
			items = append(items, n.Keys[i]+"="+describe(item))
		} else {
			items = append(items, describe(item))
		}
	}
	return fmt.Sprint(items)
}

func TestEntriesFollowYAML12(t *testing.T) {
	for _, c := range handwrittenFiles {
		entries, err := ParseEntries([]byte(c.text))
		var got []string
		for _, e := range entries {
			got, err = append(got, e.Key+"="+describe(e.Value)), errors.Join(err, e.Err)
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%s: entries of %q = %q, %v; want %q", c.name, c.text, got, err, c.want)
		}
	}
}

var handwrittenFiles = []struct{ name, text, want string }{
	{"numbers", "k: [0640, 007, 089, 1.10, 1e3, 1_000, 0x1F, +49, 12:30, 2001-01-02]",
		"k=[<0640> <007> <089> <1.10> <1e3> <1_000> <0x1F> <+49> <12:30> <2001-01-02>]"},
	{"booleans", "k: [yes, No, True, false]", "k=[<yes> <No> <True> <false>]"},
	{"null", "a:\nb: ~\nc: Null\nd: 'null'", "a=<> b=<> c=<> d=<null>"},
	{"addresses", "a: :2181\nb: h:1,i:2\nc: ::1\nd: 2001:db8::1", "a=<:2181> b=<h:1,i:2> c=<::1> d=<2001:db8::1>"},
	{"addresses in brackets", "k: [:2181, ::1, h:1]\nz: {a: :80, b: h:1}", "k=[<:2181> <::1> <h:1>] z=[a=<:80> b=<h:1>]"},
	{"URL in brackets", "k: {a: /up?all=1, http://h: [?a, b?]}", "k=[a=</up?all=1> http://h=[<?a> <b?>]]"},
	{"no space after colon", `k: {role:read, "t":a, l:[a,b], e:, 'm':{a: b}}`, "k=[role:read=<> t=<a> l=[<a> <b>] e=<> m=[a=<b>]]"},
	{"explicit key in brackets", "k: {? a : b, ?c: -d}", "k=[a=<b> ?c=<-d>]"},
	{"brackets on several lines", "k: {\n \ta: b, # it's\n\t\n# c\n  c: d\n}\nz: [a\n  b]", "k=[a=<b> c=<d>] z=[<a b>]"},
	{"passwords", "a: x,\nb: x}\nc: ?x\nd: a#b #c\ne: it's\nf: 'a\x7f\"\\b'\ng:\n- x%", "a=<x,> b=<x}> c=<?x> d=<a#b> e=<it's> f=<a\x7f\"\\b> g=[<x%>]"},
	{"escapes of JSON", `k: ["a\/b", "\\/", "\ud83c\udf89", "\u00e9", '\/''']`, `k=[<a/b> <\/> <🎉> <é> <\/'>]`},
	{"JSON", "\t{\n\t\"k\":\"v\",\n\t\"n\": 1.0\n}", "k=<v> n=<1.0>"},
	{"tabs on blank lines", "\t\n\t# c\nk: v\n\t\n\t# c\nz: 1", "k=<v> z=<1>"},
	{"tabs between tokens", "k:\tv\t# c\nl:\n  -\ta\n  - \t[b]\nm:\n \tc", "k=<v> l=[<a> [<b>]] m=<c>"},
	{"tab in a value", "k: a\tb\nl: [a\tb, a\t?]\nz: 'a\tb'", "k=<a\tb> l=[<a\tb> <a\t?>] z=<a\tb>"},
	{"script", "k:\n- e: |\n    a # b\n    \t{c:d}\n\n    # it's\n  z: {a: b?}\n", "k=[[e=<a # b\n\t{c:d}\n\n# it's> z=[a=<b?>]]]"},
	{"script in a list", "k:\n  - >\n   a\n   *b\n  - {a: b?}\n", "k=[<a *b> [a=<b?>]]"},
	{"continued value", "k: a\n  'b\n  *c\nz: {a: b?}", "k=<a 'b *c> z=[a=<b?>]"},
	{"tab in a continued value", "k: a\n  b\tc\t# d\nz: 1", "k=<a b\tc> z=<1>"},
	{"options on their own lines", "k:\n- e: curl\n    -f\n      url \n\n  z: 1", "k=[[e=<curl -f url> z=<1>]]"},
	{"misindented list", "k:\n  - a\n   - b # c\n  - d\n", "k=[<a - b> <d>]"},
	{"comment below a script", "k: |\n a\n# b\n\t\nz: 1", "k=<a> z=<1>"},
	{"script that starts with a tab", "k: |\n  \ta\nz: 1", "k=<a> z=<1>"},
	{"script with tabs in a list", "k:\n- e: |- # c\n\n     \ta\n     \tb\n- >\n \tc", "k=[[e=<a\n\tb>] <c>]"},
	{"script with a tab and an indicator", "k: |2\n  \ta", "k=<a>"},
	{"comment below a value", "k: v\n  # Z\x1b\nz: 1", "k=<v> z=<1>"},
	{"value below its key in brackets", "k: {a:\n  h:1}", "k=[a=<h:1>]"},
	{"continued value in brackets", "k: {e: a\n  && b?c\n\n  'd', z: [1\n  *2]\n}", "k=[e=<a && b?c\n'd'> z=[<1 *2>]]"},
	{"bracket on the next line", "k: [/a?b\n]", "k=[</a?b>]"},
	{"continued quote", "k: \"a\n  # b\"", "k=<a # b>"},
	{"value below its key", "k:\n v\nl:\n [a]\nm: # c\n  w\n", "k=<v> l=[<a>] m=<w>"},
	{"comments in any encoding", "# Z\xfcrich \x1b\u0085x\nk: v # \u2028z: 1", "k=<v>"},
	{"anchors", "a: &my.dir /d\nb: *my.dir\nc: &größe [1]\nd: {e: *größe}", "a=</d> b=</d> c=[<1>] d=[e=[<1>]]"},
	{"CRLF and BOM", "\ufeffk: |\r\n  a\r\n  b\r\nz: 1\r\n", "k=<a\nb> z=<1>"},
	{"directive", "%YAML 1.2\n---\nk: v\n...\n", "k=<v>"},
	{"several documents", "---\na: 1\n---\nb: 2\n...\nc: 3\n", "a=<1> b=<2> c=<3>"},
	{"null document", "a: 1\n---\n~\n---\nb: 2\n", "a=<1> b=<2>"},
	{"Unicode line breaks", "k: 'a \u2028b'\nl: \"a\u0085\"\nm: a\n  b\u2029z # \u2028y: 1", "k=<a \u2028b> l=<a\u0085> m=<a b\u2029z>"},
	{"entries after a script and nested brackets", "a: |\n x\nb:\n c: [[?d]]\ne: f,?g", "a=<x> b=[c=[[<?d>]]] e=<f,?g>"},
	{"indented document", "a: 1\n...\n b: 2", "a=<1> b=<2>"},
	{"end markers", "...\na: 1\n... # c\n...\n\n---\nb: |\n 2\n...\n%YAML 1.1\n---\nc: 3\n---\n", "a=<1> b=<2> c=<3>"},
}

func TestSyntaxErrorOfEntriesHasLineAndNoSecret(t *testing.T) {
	const head = "# users\nann: x\n\n"
	for text, want := range map[string]string{
		"bob: 'hunter2' x\nz: 1\n":      "line 4: did not find expected key",
		"bob:\n  a: 1\n b: hunter2\n":   "line 6: did not find expected key",
		"bob: \"hunter2\nz: 1\n":        "line 4: found unexpected end of stream",
		"bob: {a: hunter2\n":            "line 4: did not find expected ',' or '}'",
		"bob: 'hunter2\x01'\nz: 1\n":    "line 4: control characters",
		"bob:\n\ta: hunter2\n":          "line 5: found character that cannot start any token: indent with spaces",
		"bob: [{a: hunter2,}}]\n":       "line 4: did not find expected ',' or ']'",
		"bob: x\n  a:\n  - hunter2\n":   "line 5: mapping values are not allowed",
		"bob: |\n  hunter2 \u2028\n":    "line 5: a Unicode line break",
		"bob: |\n  hunter2\u2028z: 1\n": "line 5: a Unicode line break",
		"bob: x\n  # y\n  -hunter2\n":   "line 6: did not find expected key",
		"bob: x # y\n  hunter2\n":       "line 5: did not find expected key",
		"bob: |\n  x\n# y\n  hunter2\n": "line 7: did not find expected key",
		"bob: [x # y\n  hunter2]\n":     "line 4: did not find expected ',' or ']'",
		"bob: 'x' 'hunter2'\n":          "line 4: did not find expected key",
		"bob: {x: y\n  z: hunter2}\n":   "line 4: did not find expected ',' or '}'",
		"bob: [x\n  [hunter2]\n":        "line 4: did not find expected ',' or ']'",
		"bob: |\n          \thunter2\n": "line 5: found a tab character",
		"bob: ,hunter2":                 "line 4: did not find expected node content",
		"bob: %hunter2\u2028":           "line 4: found character",
		"bob: - hunter2\u2028":          "line 4: block sequence entries",
		"bob: hunter2\x7f":              "line 4: control characters",
		"bob: {a: x: hunter2}":          "line 4: did not find expected ',' or '}'",
		"bob: {a: ${hunter2}}":          "line 4: did not find expected ',' or '}'",
		"bob: [hunter2, -]":             "line 4: did not find expected node content",
		"bob:\nhunter2\nz: 1\n":         "line 5: could not find expected ':'",
		"bob:\n|\n hunter2\n":           "line 5: the line belongs to a value",
		"bob: x\n  -H 'A: hunter2'\n":   "line 5: mapping values are not allowed",
		"bob:\n  \t- hunter2\n":         "line 5: found character that cannot start any token",
		"bob:\n-\ta: hunter2\n":         "line 5: found character that cannot start any token",
		"bob: |\n  hunter2\n\t\n  x\n":  "line 6: found a tab character",
		"bob: 'hunter2\ncy: x'\n":       "line 5: the line belongs to a value",
		"bob: 'hunter2\n# x'\n":         "line 5: the line belongs to a value",
		"bob: [\n x,\n\thunter2\n]\n":   "line 6: the line belongs to a value",
		"bob:\n  a: [hunter2\n]\n":      "line 6: the line belongs to a value",
		"---\n{bob: hunter2?\n---\n}":   "line 6: the line belongs to a value",
		"bob: 'hunter2'#x\n":            "line 4: a comment needs a space",
		"bob: \"x\n  hunter2\\'\"":      "line 5: a backslash",
		"bob: \"hunter2\\\u2028\"":      "line 4: a backslash",
		"---\n---\nbob: [hunter2":       "line 6: did not find expected ',' or ']'",
		"bob: @hunter2":                 "line 4: found character",
		`bob: "C:\hunter2"`:             "line 4: a backslash",
		`bob: "C:\Users\hunter2"`:       "line 4: a backslash",
		"bob:\u00a0hunter2\nz: 1\n":     "line 4 contains a no-break space",
	} {
		_, err := ParseEntries([]byte(head + text))
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: ParseEntries = %v, want %q and no password", text, err, want)
		}
	}
}

// A typo must not hang a start or a reload.
func TestRespellingEndsForAnySequenceOfPunctuation(t *testing.T) {
	var extend func(text string, more int)
	extend = func(text string, more int) {
		respelled, _ := respell(text)
		if got, want := strings.Count(respelled, "\n"), strings.Count(text, "\n"); got != want {
			t.Errorf("respell(%q) has %d line ends, want %d", text, got, want)
		}
		for _, c := range "[]{},:-a \n" {
			if more > 0 {
				extend(text+string(c), more-1)
			}
		}
	}
	extend("k: ", 4)
}

func TestMalformedAnchorIsMarkedAsAnchor(t *testing.T) {
	if got := lastEntry(t, "k: &a,b /x").Marks; !slices.Equal(got, []string{"&"}) {
		t.Errorf("Marks = %q, want &", got)
	}
}

func TestFaultyEntryHasLineOfFault(t *testing.T) {
	for _, fault := range []string{"b: ! test -f x", "b: *z", "<<: {}", "b: &x"} {
		entries, err := ParseEntries([]byte("services:\n  - a: 1\n  - a: 2\n    " + fault + "\n  - a: 3\n"))
		if err != nil || entries[0].Err == nil || entries[0].Value.Line != 4 {
			t.Errorf("ParseEntries with %q = %+v, %v; want a faulty entry in line 4", fault, entries, err)
		}
	}
}

func TestEntryValueHasLineOfKeyAndKind(t *testing.T) {
	n := lastEntry(t, "j: 1\nk:\n  - true\n  - 'true'\n  - True\n  - 1\n  - ~\n  - [a]").Value
	var kinds []Kind
	for _, item := range n.Items {
		kinds = append(kinds, item.Kind)
	}
	if want := []Kind{Bool, String, String, String, Null, List}; !slices.Equal(kinds, want) {
		t.Errorf("kinds = %v, want %v", kinds, want)
	}
	if n.Line != 2 {
		t.Errorf("Line = %d, want 2", n.Line)
	}
	if _, err := n.Texts(); !strings.Contains(fmt.Sprint(err), "line 8") {
		t.Errorf("Texts = %v, want an error for the list in line 8", err)
	}
}

func TestYAMLIsConvertedToJSONInOrder(t *testing.T) {
	const text = "z: {type: string, pattern: ^a?$, b:c: null, d: }\nl:\n-\na: [True, 0x10, 010, 089, .5, 1.10, ~, yes]"
	const want = `{"z":{"type":"string","pattern":"^a?$","b:c":null,"d":null},"l":[null],"a":[true,16,8,"089",0.5,1.10,null,"yes"]}`
	if got, err := YAMLToJSON([]byte(text)); err != nil || string(got) != want {
		t.Errorf("YAMLToJSON = %s, %v; want %s", got, err, want)
	}
	for _, text := range []string{"a: .inf", "a: !ENV x", "a: \xff", "", "a: [b]#c", "a: [{type:string}]"} {
		if got, err := YAMLToJSON([]byte(text)); err == nil {
			t.Errorf("YAMLToJSON(%q) = %s, want an error", text, got)
		}
	}
}

func TestYAMLTagsAndAliasesAreApplied(t *testing.T) {
	for text, want := range map[string]struct{ values, marks string }{
		"k: /x":                          {"/x", ""},
		"k: '!!str /x'":                  {"!!str /x", ""},
		"k: !!str /x":                    {"/x", "!!str"},
		"k: !!str 007":                   {"007", "!!str"},
		"k: !!str null":                  {"null", "!!str"},
		"k: !!str |\n  /x\n":             {"/x", "!!str"},
		"k: !!int '5'":                   {"5", "!!int"},
		"k: !!null ~":                    {"", "!!null"},
		"k: !<tag:yaml.org,2002:str> /x": {"/x", "!<tag:yaml.org,2002:str>"},
		"k: !!seq [a, !!str b]":          {"a b", "!!seq"},
		"k: &d /x":                       {"/x", "&"},
		"k: &d !!str /x":                 {"/x", "!!str &"},
		"j: !!str &d /x\nk: *d":          {"/x", "*"},
		"j: &l [a, b]\nk: *l":            {"a b", "*"},
		"k: [&v a, *v]":                  {"a a", ""},
		"i: &v a\nj: &v b\nk: *v":        {"b", "*"},
		"!!str k: /x":                    {"/x", ""},
		"&key k: /x":                     {"/x", ""},
		"? k\n: /x":                      {"/x", ""},
	} {
		e := lastEntry(t, text)
		values, err := e.Value.Texts()
		if err := errors.Join(e.Err, err); err != nil {
			t.Errorf("%q: error = %v, want nil", text, err)
		}
		if key := e.Key; key != "k" || !slices.Equal(values, strings.Split(want.values, " ")) &&
			!slices.Equal(values, []string{want.values}) {
			t.Errorf("%q: entry = %s: %q, want k: %q", text, key, values, want.values)
		}
		if strings.Join(e.Marks, " ") != want.marks {
			t.Errorf("%q: Marks = %q, want %q", text, e.Marks, want.marks)
		}
	}
}

func TestYAMLThatCannotBeAppliedIsReported(t *testing.T) {
	var bomb strings.Builder
	bomb.WriteString("k:\n- &a0 x\n")
	for i := range 30 {
		fmt.Fprintf(&bomb, "- &a%d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]error{
		"k: !ENV /x":                   errTag,
		"k: !!binary eA==":             errTag,
		"k: !!null /x":                 errTag,
		"k: [a, !ENV b]":               errTag,
		"k: {a: !ENV b}":               errTag,
		"k: !secret\n":                 errTag,
		"j: !secret\nk: !secret":       errTag,
		"!ENV k: /x":                   errTag,
		"j: &d !ENV /x\nk: *d":         errTag,
		"k: !se{cr%et":                 errTag,
		"k: ! secret":                  errTag,
		"k: & \n  secret":              errAnchor,
		"k: &se,cret x":                errAnchor,
		"j: &a x\nk: * a":              errAlias,
		"j: &a x\n---\nk: *a":          errAlias,
		"k: !<tag:yaml.org,2002:str x": errTag,
		"---\n---\nk: secret":          errHidden,
		"j: 1\n---\n# c\n---\ni: 1\n---\nk: secret": errHidden,
		"k: !x [a]":              errTag,
		"k: !!str [a]":           errTag,
		"k: *se$cr.et\n":         errAlias,
		"k: {a: *secret}":        errAlias,
		"[a]: b":                 errKey,
		"a: 1\n---\nsecret":      ErrNotMapping,
		"--- !x\na: 1":           ErrNotMapping,
		"k: *secret":             errAlias,
		"k: &a [*a]":             errAliasing,
		"j: &secret\nk: *secret": errAnchor,
		"j: &m {a: b}\n<<: *m":   errMerge,
		bomb.String():            errAliasing,
	} {
		if got := lastEntry(t, text).Err; !errors.Is(got, want) {
			t.Errorf("%.40q: Err = %v, want %v", text, got, want)
		}
	}
}

func FuzzParseEntries(f *testing.F) {
	f.Add("a: &d !!str /x\n? b\n: [*d, !ENV y]\n<<: {c: !!null ~}\nd: !x")
	for _, c := range handwrittenFiles {
		f.Add(c.text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		respelled, _ := respell(text)
		if got, want := strings.Count(respelled, "\n"), strings.Count(text, "\n"); got != want {
			t.Errorf("respell(%q) has %d line ends, want %d", text, got, want)
		}
		if _, err := ParseEntries([]byte(text)); strings.Contains(fmt.Sprint(err), "panic") {
			t.Errorf("ParseEntries(%q) = %v", text, err)
		}
	})
}

func FuzzEncodedYAMLIsConvertedToJSON(f *testing.F) {
	for _, c := range handwrittenFiles {
		f.Add(c.name, c.text)
		f.Add(c.text+strings.Repeat("k", 200), c.text+"\n")
	}
	f.Fuzz(func(t *testing.T, key, value string) {
		want := map[string]map[string]string{"values": {key: value, "z": value}}
		text, err := Encode(want, YAML)
		if err != nil || !utf8.ValidString(key) || !utf8.ValidString(value) {
			return
		}
		var got map[string]map[string]string
		converted, err := YAMLToJSON(text)
		if err := errors.Join(err, json.Unmarshal(converted, &got)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is converted to %s, %v; want %q", text, converted, err, want)
		}
	})
}
