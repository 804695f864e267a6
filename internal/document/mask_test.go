package document

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"path"
	"reflect"
	"regexp"
	"strings"
	"testing"
)

type (
	fixedMask    string
	nullMask     string
	emptyMask    string
	suffixMask   string
	passwordMask string
	digestMask   string
	yamlMask     string
	cleanPath    string
	onlyDigits   string
	defaultLevel string
	lenientLevel string
	strictLevel  string
	twoWayLevel  string
)

func (fixedMask) MarshalText() ([]byte, error)      { return []byte("xxx"), nil }
func (*nullMask) MarshalJSON() ([]byte, error)      { return []byte("null"), nil }
func (emptyMask) MarshalText() ([]byte, error)      { return nil, nil }
func (s suffixMask) MarshalText() ([]byte, error)   { return []byte(s[len(s)-4:]), nil }
func (yamlMask) MarshalYAML() (any, error)          { return "<secret>", nil }
func (s cleanPath) MarshalText() ([]byte, error)    { return []byte(path.Clean(string(s))), nil }
func (s defaultLevel) MarshalText() ([]byte, error) { return []byte(cmp.Or(s, "info")), nil }

func (s passwordMask) MarshalText() ([]byte, error) {
	return regexp.MustCompile(":.*@").ReplaceAll([]byte(s), []byte(":***@")), nil
}

func (s digestMask) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%x", sha256.Sum256([]byte(s))), nil
}

func (s onlyDigits) MarshalText() ([]byte, error) {
	return regexp.MustCompile(`\D`).ReplaceAll([]byte(s), nil), nil
}

func (s lenientLevel) MarshalText() ([]byte, error) {
	if s == "warn" || s == "warning" {
		return []byte("warn"), nil
	}
	return []byte("info"), nil
}

func (s twoWayLevel) MarshalText() ([]byte, error) { return lenientLevel(s).MarshalText() }

func (s *twoWayLevel) UnmarshalText(text []byte) error {
	text, err := lenientLevel(text).MarshalText()
	*s = twoWayLevel(text)
	return err
}

func (s strictLevel) MarshalText() ([]byte, error) {
	if s != "warn" && s != "warning" {
		panic("unknown level")
	}
	return []byte("warn"), nil
}

func TestMaskingIsDistinguishedFromNormalizing(t *testing.T) {
	check := func(f Format, want bool, values ...any) {
		for _, v := range values {
			if got := newFieldCache(f).masks(reflect.ValueOf(v)); got != want {
				t.Errorf("%s: masks(%T(%.20q)) = %v, want %v", f, v, v, got, want)
			}
		}
	}
	check(JSON, true, fixedMask("pw"), fixedMask(""), fixedMask(strings.Repeat("x", 1000)), nullMask("pw"),
		emptyMask("pw"), suffixMask("12345678"), passwordMask("app:pw@db"), digestMask("pw"))
	check(YAML, true, yamlMask("pw"))
	check(JSON, false, "plain", yamlMask("pw"), cleanPath("/a/../b/"), onlyDigits("tel. 12"), defaultLevel(""),
		lenientLevel(" INFO"), lenientLevel("warning"), strictLevel("warning"), twoWayLevel(""))
}

func TestCheckMaskedNamesKeyOfDifferingSecret(t *testing.T) {
	type settings struct {
		Pointer *fixedMask
		Any     any
		ByPort  map[int][1]fixedMask
		ByToken map[fixedMask]fixedMask
		Rest    map[string]fixedMask `yaml:",inline"`
		Skipped fixedMask            `yaml:"-"`
	}
	const secret fixedMask = "s3cret"
	type tokens = map[fixedMask]fixedMask
	cyclic := settings{Skipped: secret}
	cyclic.Any = &cyclic
	shared := new(secret)
	for name, c := range map[string]struct {
		written, read settings
		key           string // empty if the values are accepted
	}{
		"lost":           {settings{Pointer: shared}, settings{}, "pointer"},
		"not removed":    {settings{}, settings{Pointer: shared}, "pointer"},
		"empty":          {settings{Pointer: new(fixedMask)}, settings{}, ""},
		"shared pointer": {settings{Pointer: shared, Any: shared}, settings{Pointer: shared}, "any"},
		"untyped mask":   {settings{Any: settings{Any: secret}}, settings{Any: map[string]any{"any": "xxx"}}, "any.any"},
		"untyped secret": {settings{Any: settings{Any: secret}}, settings{Any: map[string]any{"any": "s3cret"}}, ""},
		"array in map":   {settings{ByPort: map[int][1]fixedMask{80: {secret}}}, settings{}, "byport[80][0]"},
		"map key":        {settings{ByToken: tokens{secret: ""}}, settings{ByToken: tokens{"xxx": ""}}, "bytoken"},
		"below map key":  {settings{ByToken: tokens{secret: "a"}}, settings{ByToken: tokens{secret: "b"}}, "bytoken.(masked)"},
		"inline map":     {settings{Rest: map[string]fixedMask{"db": secret}}, settings{}, "db"},
		"cycle":          {cyclic, settings{}, ""},
	} {
		err := CheckMasked(YAML, c.written, c.read)
		if e, failed := errors.AsType[*Error](err); failed != (c.key != "") || failed && e.Key != c.key {
			t.Errorf("%s: CheckMasked = %v, want the key %q", name, err, c.key)
		}
		if strings.Contains(fmt.Sprint(err), string(secret)) {
			t.Errorf("%s: CheckMasked = %v, want no secret in the error", name, err)
		}
	}
}

func TestCheckMaskedAcceptsDefaultOfUnsetEnum(t *testing.T) {
	for _, c := range []struct {
		written, read any
		accepted      bool
	}{
		{lenientLevel(""), lenientLevel("info"), true},
		{lenientLevel(""), lenientLevel("previous"), false},
		{lenientLevel("in"), lenientLevel("fo"), false},
		{fixedMask(""), fixedMask("xxx"), false},
		{yamlMask(""), yamlMask("<secret>"), false},
		{digestMask(""), digestMask(fmt.Sprintf("%x", sha256.Sum256(nil))), false},
	} {
		if err := CheckMasked(YAML, c.written, c.read); (err == nil) != c.accepted {
			t.Errorf("CheckMasked(%T(%[1]q), %q) = %v, want accepted = %v", c.written, c.read, err, c.accepted)
		}
	}
}
