package document

import (
	"errors"
	"testing"
)

func TestUnknownYAMLTagOnScalarIsRejected(t *testing.T) {
	for text, want := range map[string]error{
		"s: !Passw0rd\nn: 1": errBareTag, "- !!Passw0rd": errBareTag,
		"s: '!Passw0rd'": nil, "s: !!str": nil, "s: !!null": nil, "s: !!str 1": nil, "s: !!float 1": nil,
		"s: '!a b'": nil, "s: !!binary YQ==": nil, "s: !a {b: c}": nil,
		"s: !a b": errUnknownTag, "s: !a ''": errUnknownTag, "s: !!a b": errUnknownTag,
		"s: [!a 1]": errUnknownTag, "s: !a |\n  b": errUnknownTag, "!a b: c": errUnknownTag,
	} {
		if _, err := Parse([]byte(text), YAML); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", text, err, want)
		}
	}
}
