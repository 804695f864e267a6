package textfile

import (
	"errors"
	"testing"
)

func TestTextIsNormalizedAndEncodingErrorsNameTheLine(t *testing.T) {
	for in, want := range map[string]string{
		"a\nb":                  "a\nb",
		"\xef\xbb\xbfa\r\nb\rc": "a\nb\nc",
		"\xff\xfea\x00\n\x00":   "a\n",
		"\xfe\xff\x00a\x00\n":   "a\n",
		"caf\xe9":               "caf\xe9", // Latin-1: only CheckUTF8 rejects it
		"":                      "",
	} {
		if got, err := Normalize([]byte(in)); err != nil || string(got) != want {
			t.Errorf("Normalize(%q) = %q, %v, want %q", in, got, err, want)
		}
	}
	var at *EncodingError
	if _, err := Normalize([]byte("a\nb\x00")); !errors.As(err, &at) || at.Line != 2 {
		t.Errorf("Normalize(NUL byte) = %v, want an error at line 2", err)
	}
	if err := CheckUTF8([]byte("ä\n\n\xe4")); !errors.As(err, &at) || at.Line != 3 {
		t.Errorf("CheckUTF8(Latin-1) = %v, want an error at line 3", err)
	}
	if err := CheckUTF8([]byte("ä\n")); err != nil {
		t.Error(err)
	}
}
