package clip_test

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/text/clip"
)

func TestTextKeepsWholeCharactersOfFirstKiB(t *testing.T) {
	full := strings.Repeat("x", clip.MaxBytes)
	for name, x := range map[string]struct{ text, want string }{
		"at the limit":               {full, full},
		"above the limit":            {full + "y", full},
		"character across the limit": {full[3:] + "😀", full[3:]},
	} {
		if got := clip.Text(x.text); got != x.want {
			t.Errorf("%s: Text() has %d bytes, want %d", name, len(got), len(x.want))
		}
	}
}
