package validation

import (
	"strings"
	"testing"
)

type verdictCase struct {
	check, document string
	accepted        bool
}

func expectVerdicts(t *testing.T, cases []verdictCase) {
	t.Helper()
	for _, c := range cases {
		err := mustCompile(t, celRule(c.check)).Check(valueOf(c.document), new(Budget))
		if (err == nil) != c.accepted {
			t.Errorf("check %s of %s = %v, want accepted: %v", c.check, c.document, err, c.accepted)
		}
	}
}

func TestArithmeticJudgesIntegersAndDoublesAlike(t *testing.T) {
	for _, document := range []string{"{a: 9, b: 10}", "{a: 9.0, b: 10}", "{a: 9, b: 10.0}", "{a: 9.0, b: 10.0}"} {
		expectVerdicts(t, []verdictCase{
			{"value.a / value.b == 0.9", document, true},
			{"value.a / value.b <= 0.1", document, false},
			{"-value.a / value.b == -0.9", document, true},
			{"value.a + value.b == 19 && value.a - value.b == -1 && value.a * value.b == 90", document, true},
			{"value.a * 0.5 == 4.5 && 0.5 + value.b == 10.5 && value.a / 2.0 == 4.5", document, true},
			{"value.a * 5 / value.b > 4", document, true},
			{"value.a / (value.b + 2) > 0", document, true},
			{"value.a / size(value) > 4 && value.a / int(value.b) > 0", document, true},
			{"value.a / (value.b - 10) > 1", document, false},
			{"value.a / -(value.b - 10) < 1", document, false},
			{"(value.a - 9) / (value.b - 10) != 1", document, false},
			{"[value.a].all(x, 1 / x > 0)", document, true},
			{"int(value.a * 5 / value.b) == 4 && double(value.a * 2) == 18.0", document, true},
			{"math.abs(value.a - 10) == 1 && value.a * 2 in [17, 18]", document, true},
			{"int(value.a) / int(value.b) == 0", document, true},
		})
	}
}

func TestIntegerArithmeticStaysExact(t *testing.T) {
	const large = "{a: 9007199254740993, b: 1, c: 36028797018963971, d: -36028797018963971, two: 2}"
	expectVerdicts(t, []verdictCase{
		{"value.a / 2 + 1 == 3", "a: 5", true},
		{"value.a / (2 * (1 + 1)) == 1", "a: 5", true},
		{"size(value.list) / size(value) == 1", "{a: 5, list: [x, y, z]}", true},
		{"value.a % value.b == 1", "{a: 5, b: 2}", true},
		{"value.a / value.b % 2 == 1", "{a: 6, b: 2}", true},
		{"value.a / value.b > 0", "{a: 5, b: 0}", false},
		{"value.a + value.b > 0", `{a: 1.5, b: "2"}`, false},
		{"value.b + value.a > 0", `{a: 1.5, b: "2"}`, false},
		{"string(value.a + value.b) == '9007199254740994'", large, true},
		{"string(value.a / value.b) == '9007199254740993'", large, true},
		{"string(value.c / value.two) == '18014398509481985'", large, true},
		{"string(value.d / value.two) == '-18014398509481985'", large, true},
	})
}

func TestRemainderOfFractionNamesRemedy(t *testing.T) {
	err := mustCompile(t, celRule("value.a / value.b % 2 == 1")).Check(valueOf("{a: 7, b: 2}"), new(Budget))
	if err == nil || !strings.Contains(err.Error(), "int()") {
		t.Errorf("error = %v, want one that names int()", err)
	}
}

func TestNotEqualRejectsOtherSpellingsOfConstant(t *testing.T) {
	expectVerdicts(t, []verdictCase{
		{`value.x != ""`, "x:", false},
		{`"" != value.x`, "x:", false},
		{`value.x != ""`, "x: 0", true},
		{`value.x != "admin"`, "x:", true},
		{`value.x != "1234"`, "x: 1234", false},
		{`value.x != "1234"`, "x: 1235", true},
		{"value.x != 0", "x:", false},
		{"value.x != 0", `x: "0"`, false},
		{"value.x != 0", `x: "0.0"`, false},
		{"value.x != 0", `x: "1"`, true},
		{"value.x != 0", `x: none`, true},
		{"value.x != 0.5", `x: "0.50"`, false},
		{"value.x != 5", "x:", true},
		{"value.x != 9007199254740993", `x: "9007199254740992"`, true},
		{"value.x != false", "x:", false},
		{"value.x != true", "x:", true},
		{"value.x != true", `x: "true"`, false},
		{"value.x != true", `x: "false"`, true},
		{"value.x != []", "x:", false},
		{"value.x != {}", "x:", false},
		{"value.x != null", "x: 0", true},
		{"value.x != null", "x:", false},
		{"value.x != value.y", `{x: 1, y: "1"}`, true},
	})
}
