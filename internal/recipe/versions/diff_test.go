package versions

import (
	"errors"
	"io"
	"strings"
	"testing"
)

func input(text string) Input { return Input{Size: len(text), Data: strings.NewReader(text)} }

func TestSummarizeFindsChangedRange(t *testing.T) {
	same := strings.Repeat("0123456789", 1000) // several blocks
	for name, c := range map[string]struct{ from, to, want string }{
		"equal":       {same, same, ""},
		"created":     {"", same, "0, 0 bytes were replaced by 10000\n"},
		"repeated":    {same, same + same, "10000, 0 bytes were replaced by 10000\n"},
		"shortened":   {same + "abc" + same, same + "x" + same, "10000, 3 bytes were replaced by 1\n"},
		"prepended":   {same, "x" + same, "0, 0 bytes were replaced by 1\n"},
		"two changes": {"a" + same + "a" + same, "b" + same + "b" + same, "0, 10002 bytes were replaced by 10002\n"},
		"last byte":   {same + "a", same + "b", "10000, 1 bytes were replaced by 1\n"},
	} {
		summary, err := Summarize(input(c.from), input(c.to))
		if _, got, _ := strings.Cut(summary, "at offset "); err != nil || got != c.want {
			t.Errorf("%s: Summarize() = %q, %v, want the range %q", name, summary, err, c.want)
		}
	}
}

func TestSummarizeReportsFailedRead(t *testing.T) {
	from, to := strings.Repeat("a", 10_000), strings.Repeat("b", 20_000)
	for phase, readable := range map[string]int{"prefix": 0, "alignment": 5000, "suffix": 19_999} {
		failing := Input{Size: len(to), Data: strings.NewReader(to[:readable])}
		if got, err := Summarize(input(from), failing); !errors.Is(err, io.EOF) {
			t.Errorf("Summarize() with a failure in the %s = %q, %v, want EOF", phase, got, err)
		}
	}
}
