package api

import (
	"fmt"
	"math"
	"net/url"
	"strconv"
	"time"

	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// ParseLimit parses a limit from query parameters.
func ParseLimit(q url.Values, now time.Time) (l traffic.Limit, err error) {
	l = traffic.Limit{Client: q.Get("client"), Session: q.Get("session"), Identity: q.Get("identity"),
		Tag: q.Get("tag"), Path: q.Get("path"), Op: q.Get("op")}
	bad := func(name, want string) error {
		return fmt.Errorf("%w: %s=%s: want %s", tiers.ErrBadArguments, name, q.Get(name), want)
	}
	if text := q.Get("rate"); text != "" {
		if l.Rate, err = strconv.ParseFloat(text, 64); err != nil {
			return l, bad("rate", "a number of requests per second")
		}
	}
	for name, number := range map[string]*int{"concurrent": &l.Concurrent, "watches": &l.Watches,
		"sessions": &l.Sessions} {
		if text := q.Get(name); text != "" {
			if *number, err = strconv.Atoi(text); err != nil {
				return l, bad(name, "a number")
			}
		}
	}
	if text := q.Get("bytes"); text != "" {
		if err := (confparse.BytesFlag{Value: &l.Bytes, Max: math.MaxInt32}).Set(text); err != nil {
			return l, bad("bytes", "bytes per second, like 100KiB")
		}
	}
	if text := q.Get("for"); text != "" {
		d, err := confparse.ParseDuration(text)
		if err != nil || d <= 0 {
			return l, bad("for", "a duration like 1h")
		}
		l.Until = now.Add(d)
	}
	return l, nil
}

// CheckLimitSelectors returns an error if the parameters of a limit have an empty selector, with
// which a request would set or remove a broader limit.
func CheckLimitSelectors(q url.Values) error {
	for _, name := range []string{"client", "session", "identity", "tag", "path", "op"} {
		if q.Has(name) && q.Get(name) == "" {
			return fmt.Errorf("%w: the rate limit's %s selector is empty: check for an empty shell variable, or omit the selector for a limit that matches any %[2]s", tiers.ErrBadArguments, name)
		}
	}
	return nil
}

// LimitUsage holds the throttling statistics of a limit at one process. GET /v1/limits returns
// them beside the fields of the limit.
type LimitUsage struct {
	Held   int64 `json:"held"`    // throttled requests
	HeldMS int64 `json:"held_ms"` // their total delay
	// Waiting is the number of requests that are currently throttled.
	Waiting int64  `json:"waiting"`
	Latest  string `json:"latest,omitempty"`
	// The numbers of watches and sessions that the matching clients currently have. Each is 0
	// unless this limit restricts it.
	HasWatches  int `json:"has_watches"`
	HasSessions int `json:"has_sessions"`
}
