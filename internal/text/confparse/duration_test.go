package confparse

import (
	"testing"
	"time"
)

func TestParseDurationAcceptsDays(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "0d": 0, "90s": 90 * time.Second, "-1h": -time.Hour, "1d": day, "+7d": 7 * day,
		"1.5d": 36 * time.Hour, ".5d": day / 2, "1d12h30m": 36*time.Hour + 30*time.Minute,
		"-1d12h": -36 * time.Hour, "106751d": 106751 * day,
	} {
		if got, err := ParseDuration(text); err != nil || got != want {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "1", "d", ".d", "1.2.3d", "1d2", "1d2.", "1d-2h", "1dd", "1d1d",
		"1day", "1D", "106752d", "106751d24h", "99999999999999999999d"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("ParseDuration(%q) = %v, want an error", text, got)
		}
	}
}

func FuzzParseDuration(f *testing.F) {
	f.Add("1d12h")
	f.Add("-1.5h")
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		if want, stdErr := time.ParseDuration(text); stdErr == nil && (err != nil || got != want) {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", text, got, err, want)
		}
	})
}
