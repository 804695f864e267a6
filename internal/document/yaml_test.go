package document

import (
	"errors"
	"testing"
)

func TestYAMLTagWithoutValueIsRejected(t *testing.T) {
	for text, want := range map[string]error{
		"s: !Passw0rd\nn: 1": errBareTag, "- !!Passw0rd": errBareTag,
		"s: '!Passw0rd'": nil, "s: !!str": nil, "s: !!null": nil, "s: !a b": nil, "s: !a ''": nil,
	} {
		if _, err := Parse([]byte(text), YAML); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", text, err, want)
		}
	}
}
