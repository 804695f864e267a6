package clusterconf

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/text/confparse"
)

// TierGuarantees describes the guarantees of the built-in tiers.
var TierGuarantees = map[string]string{
	TierStrong:   "linearizable; unavailable without a quorum",
	TierEventual: "any member accepts writes, even during a partition; members converge",
	TierReadonly: "writes need a quorum; reads are local and report their staleness",
}

// ParseRoute parses a route of the form PREFIX=TIER[,OPTION...]. It accepts any tier name, because
// applications can define tiers.
func ParseRoute(spec string) (Route, error) {
	prefix, rest, ok := strings.Cut(spec, "=")
	if !ok {
		return Route{}, fmt.Errorf("invalid route: want PREFIX=TIER, like /services=eventual")
	}
	if err := CheckRoutePrefix(prefix); err != nil {
		return Route{}, err
	}
	tier, options, _ := strings.Cut(rest, ",")
	r := Route{Prefix: prefix, Tier: tier}
	for option := range strings.SplitSeq(options, ",") {
		if option == "" {
			continue
		}
		if err := r.setOption(option); err != nil {
			return Route{}, err
		}
	}
	if r.HistoryAge > 0 && r.History < 0 {
		return Route{}, errors.New("history-age requires the history option")
	}
	return r, nil
}

// setOption parses one option of the form KEY or KEY=VALUE.
func (r *Route) setOption(option string) error {
	key, value, _ := strings.Cut(option, "=")
	replicated := IsReplicated(r.Tier)
	switch {
	case key == "max-staleness" && r.Tier == TierReadonly:
		d, err := confparse.ParseDuration(value)
		if err != nil || d <= 0 {
			return fmt.Errorf("max-staleness=%s: want a positive duration like 30s", value)
		}
		r.MaxStaleness = d
	case key == "history" && replicated:
		n, err := strconv.Atoi(value)
		if value == "none" {
			n, err = -1, nil
		} else if err == nil && (n <= 0 || n > MaxHistory) {
			err = strconv.ErrRange
		}
		if err != nil {
			return fmt.Errorf("history=%s: want the number of versions to keep, from 1 to %d, or none",
				value, MaxHistory)
		}
		r.History = n
	case key == "history-age" && replicated:
		d, err := parseAge(value)
		if err != nil {
			return err
		}
		r.HistoryAge = d
	case key == "changes" && value == "none":
		r.Changes = -1
	case key == "changes" && replicated:
		n, err := confparse.ParseBytes(value)
		if err != nil || n < MinChanges || n > MaxChanges {
			return fmt.Errorf("changes=%s: want the size of the change log, from %s to %s, or none",
				value, FormatSize(MinChanges), FormatSize(MaxChanges))
		}
		r.Changes = n
	case option == "allow-locks" && r.Tier == TierEventual:
		r.AllowLocks = true
	default:
		return fmt.Errorf("unknown option %q for the %s tier: strong and readonly support history=NUMBER, history-age=DURATION and changes=SIZE, readonly also supports max-staleness=DURATION, and eventual supports allow-locks, without a value", key, r.Tier)
	}
	return nil
}

// parseAge parses the value of the option history-age.
func parseAge(text string) (time.Duration, error) {
	const maxDays = 100 * 365
	d, err := confparse.ParseDuration(text)
	if err != nil || d < time.Millisecond || d%time.Millisecond != 0 || d > maxDays*day {
		return 0, fmt.Errorf("history-age=%s: want a duration like 90d or 12h", text)
	}
	return d, nil
}

// CheckRoutePrefix reports an error if p cannot be the prefix of a route.
func CheckRoutePrefix(p string) error {
	switch {
	case !strings.HasPrefix(p, "/"):
		return fmt.Errorf("the prefix %q does not begin with a slash", p)
	case p == "/":
		return nil
	case strings.HasSuffix(p, "/") || strings.Contains(p, "//"):
		return fmt.Errorf("the prefix %q has an empty component", p)
	case p == "/zookeeper" || strings.HasPrefix(p, "/zookeeper/"):
		return fmt.Errorf("%s is reserved for the server", p)
	}
	return nil
}
