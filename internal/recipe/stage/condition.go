package stage

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Condition is a threshold that an application metric must satisfy on the hosts that receive a new
// configuration first (the canaries).
type Condition struct {
	Metric string
	Above  bool // the metric must be above Limit if true, and below it if false
	Equal  bool // a value equal to Limit also satisfies the condition
	Limit  float64
}

// maxMetricName is the maximum length of a metric name.
const maxMetricName = 100

// ParseCondition parses a condition such as "errors<0.01" or "requests_per_second >= 5".
func ParseCondition(text string) (c Condition, err error) {
	fail := func(what string) (Condition, error) {
		return c, fmt.Errorf("invalid condition %q: %s: want a metric and a threshold, such as errors<0.01",
			text,
			what)
	}
	at := strings.IndexAny(text, "<>")
	if at < 0 {
		return fail("the operator < or > is missing")
	}
	c.Metric, c.Above = strings.TrimSpace(text[:at]), text[at] == '>'
	limit, equal := strings.CutPrefix(text[at+1:], "=")
	c.Equal = equal
	if err := CheckMetric(c.Metric); err != nil {
		return fail(err.Error())
	}
	c.Limit, err = strconv.ParseFloat(strings.TrimSpace(limit), 64)
	if err != nil || math.IsNaN(c.Limit) || math.IsInf(c.Limit, 0) {
		return fail("the threshold is not a number")
	}
	return c, nil
}

// CheckMetric returns an error if name is not a valid metric name.
func CheckMetric(name string) error {
	other := func(r rune) bool {
		return !strings.ContainsRune("._:-", r) && (r < '0' || r > '9') && (r < 'a' || r > 'z') &&
			(r < 'A' || r > 'Z')
	}
	if name == "" || len(name) > maxMetricName || strings.ContainsFunc(name, other) {
		return fmt.Errorf("invalid metric name %q: use only letters, digits and ._:-", name)
	}
	return nil
}

// Holds reports whether a value of the metric satisfies the condition.
func (c Condition) Holds(value float64) bool {
	return c.Equal && value == c.Limit || c.Above && value > c.Limit || !c.Above && value < c.Limit
}

// String formats the condition in the syntax that ParseCondition accepts.
func (c Condition) String() string {
	sign := "<"
	if c.Above {
		sign = ">"
	}
	if c.Equal {
		sign += "="
	}
	return c.Metric + sign + strconv.FormatFloat(c.Limit, 'g', -1, 64)
}

// MarshalText implements encoding.TextMarshaler.
func (c Condition) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Condition) UnmarshalText(text []byte) (err error) {
	*c, err = ParseCondition(string(text))
	return err
}
