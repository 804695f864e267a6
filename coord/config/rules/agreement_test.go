package rules_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/config/rules"
)

// randomDocument sets db.max once or twice, in varying spellings and structures.
func randomDocument(r *rand.Rand, f config.Format) string {
	pick := func(options ...string) string { return options[r.IntN(len(options))] }
	layouts := map[config.Format][]string{
		config.JSON: {`{"D": {"K": V}}`, `{"D": {"K": V, "K": V}}`, `{"D": {"K": V}, "D": {}}`},
		config.YAML: {"D:\n  K: V", "b: &b {K: V}\nD:\n  <<: *b\n  K: V", "v: &v V\nD: {K: *v}",
			"D: {<<: [{K: V}, {K: V}]}", "%YAML 1.1\n---\nD: {K: V}", `{"D": {"K": V}}`},
		config.TOML:   {"[D]\nK = V", "D.K = V\nD.K = V", "D = {K = V}"},
		config.DotEnv: {"K=V", "export K=V\nK=V # c", "X=V\nK=${X}"},
	}
	text := pick("", "\ufeff")
	for _, c := range pick(layouts[f]...) {
		switch c {
		case 'D':
			text += pick("db", "db", "db", "DB")
		case 'K':
			text += pick("max", "max", "max", "Max", "MAX")
		case 'V':
			text += pick("8", "10", "16", "010", "0x10", "0o10", "1_0", "+8", "1e1", "8.0", "8.5", `"16"`)
		default:
			text += string(c)
		}
	}
	return strings.ReplaceAll(text, "\n", pick("\n", "\r\n"))
}

// Each rule requires a field to be n or absent. If the rule accepts a random document, an
// application must not decode another number from it.
func TestRulesAndApplicationsDecodeDocumentsIdentically(t *testing.T) {
	t.Parallel()
	for _, f := range []config.Format{config.JSON, config.YAML, config.TOML, config.DotEnv} {
		for _, n := range []int{8, 10, 16} {
			all := []rules.Rule{
				{Schema: fmt.Appendf(nil,
					`{"properties": {"db": {"properties": {"max": {"minimum": %d, "maximum": %[1]d}}}}}`, n)},
				{Checks: []rules.Check{{CEL: fmt.Sprint(
					"!has(value.db) || !('max' in value.db) || value.db.max == ", n)}}},
				{Checks: []rules.Check{{CEL: fmt.Sprintf("value.?db.?max.orValue(%d) == %[1]d", n)}}},
			}
			if f == config.DotEnv {
				all = []rules.Rule{{Format: rules.DotEnv,
					Checks: []rules.Check{{CEL: fmt.Sprint("int(value.max) == ", n)}}}}
			}
			for i, rule := range all {
				c, r, matches := compile(t, rule), rand.New(rand.NewPCG(uint64(n), uint64(i))), 0
				for range 200 {
					text := []byte(randomDocument(r, f))
					if c.Check("/config/a", text) != nil {
						continue
					}
					var got struct {
						DB struct {
							Max int `env:"max"`
						}
					}
					err := f.Decode(text, &got)
					if err != nil || got.DB.Max != 0 && got.DB.Max != n {
						t.Fatalf("%s rule %d validated %d in %q, decoded %v, %v",
							f, i, n, text, got, err)
					}
					matches += got.DB.Max / n
				}
				if matches == 0 {
					t.Errorf("%s rule %d accepted no document with the value %d", f, i, n)
				}
			}
		}
	}
}

func TestRulesRejectAmbiguousKeysAndValues(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ schema, cel, value, want string }{
		{`{"not": {"required": ["debug"]}}`, "true", `{"Debug": true}`, `key "Debug"*`},
		{`{"patternProperties": {"^max": {"maximum": 1}}}`, "true", `{"MAX_A": 2}`, `key "MAX_A"*`},
		{`{"properties": {"size": {"maximum": 1}}}`, "true", `{"ſize": 2}`, `key "ſize"*`},
		{`{"properties": {"a": {"maxLength": 1}}}`, "true", "a: 123", "*quote the value"},
		{`{"properties": {"a": {"maximum": 1}}}`, "true", "a: .nan", "*"},
		{`{"properties": {"a": {"maximum": 1}}}`, "true", "a = inf", "*"},
		{`{}`, "value.all(s, !has(s.max))", `[{"Max": 1}]`, `key "Max"*`},
		{`{"not": {"required": ["max"]}}`, "!has(value.max)", "Max: 1", ""}, // YAML keys are exact
		{`{}`, "value.all(k, value[k] > 0)", `{"a": 1, "A": 2}`, ""},
		{`{"required": ["host"]}`, "value.host == 1 && value.h == {'Host': 2} && size(value) == 2",
			`{"host": 1, "h": {"Host": 2}}`, ""},
	} {
		rule := rules.Rule{Schema: []byte(c.schema), Checks: []rules.Check{{CEL: c.cel}}}
		wantResult(t, compile(t, rule), c.value, c.want)
	}
}
