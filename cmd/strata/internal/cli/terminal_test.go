package cli

import (
	"io"
	"strings"
	"testing"
)

func TestTerminalWriterEscapesControlCharacters(t *testing.T) {
	for in, want := range map[string]string{
		"a\tb\r\nä 世界\n":                "a\tb\r\nä 世界\n",
		"admin: true #\x1b[2K\n":        `admin: true #\x1b[2K` + "\n",
		"old\rnew\b\a\x00\r":            `old\x0dnew\x08\x07\x00\x0d`,
		"\x7f\u009b\u202e\x9b\xc2":      `\u007f\u009b\u202e\x9b\xc2`,
		strings.Repeat("世\x1b", 20_000): strings.Repeat(`世\x1b`, 20_000),
	} {
		var out strings.Builder
		n, err := io.WriteString(terminalWriter{&out}, in)
		if n != len(in) || err != nil || out.String() != want {
			t.Errorf("Write(%.40q) = %d, %v, wrote %.40q, want %.40q", in, n, err, &out, want)
		}
	}
}
