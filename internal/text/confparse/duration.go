package confparse

import (
	"errors"
	"math"
	"time"

	"github.com/strata-coord/strata/internal/text/lazyre"
)

var (
	// withDays matches the sign, the days and the remaining units of a duration.
	withDays = lazyre.New(`^([-+]?)([\d.]+)d([\d.].*[a-z])?$`)
	// errDuration describes the accepted syntax.
	errDuration = errors.New("want a duration with a unit of ms, s, m, h or d, such as 2s or 1d")
)

// ParseDuration is like [time.ParseDuration], but also accepts a leading number of days, as in "1d"
// or "1d12h". A day is 24 hours.
func ParseDuration(text string) (time.Duration, error) {
	sign, days, rest := "", "0", text
	if m := withDays().FindStringSubmatch(text); m != nil {
		sign, days, rest = m[1], m[2], m[3]+"0s"
	}
	hours, daysErr := time.ParseDuration(days + "h")
	d, restErr := time.ParseDuration(rest)
	if daysErr != nil || restErr != nil || hours > (math.MaxInt64-max(d, 0))/24 {
		return 0, errDuration
	}
	d += 24 * hours
	if sign == "-" {
		return -d, nil
	}
	return d, nil
}
