package stage_test

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/recipe/stage"
)

func TestMetricConditionsAreParsedAndEvaluated(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		text, want string
		good, bad  float64
	}{
		{"errors<0.01", "errors<0.01", 0, 0.01},
		{" errors <= 1e-2 ", "errors<=0.01", 0.01, 0.02},
		{"http:requests_per-second.shop > 5", "http:requests_per-second.shop>5", 6, 5},
		{"free>=-1", "free>=-1", -1, -2},
	} {
		c, err := stage.ParseCondition(x.text)
		if err != nil || c.String() != x.want || !c.Holds(x.good) || c.Holds(x.bad) {
			t.Errorf("ParseCondition(%q) = %v, %v, want %s, which holds for %v but not %v",
				x.text, c, err, x.want, x.good, x.bad)
		}
	}
	for text, want := range map[string]string{
		"errors": "< or > is missing", "<1": "metric", "errors=1": "< or > is missing", "errors<1%": "not a number",
		"errors<": "not a number", "errors<NaN": "not a number", "a b<1": "metric",
		strings.Repeat("a", 101) + "<1": "metric", "errors<>1": "not a number", "a,b<1": "metric",
	} {
		if c, err := stage.ParseCondition(text); err == nil ||
			!strings.Contains(err.Error(), want) ||
			!strings.Contains(err.Error(), "such as errors<0.01") {
			t.Errorf("ParseCondition(%q) = %v, %v, want an error with %q", text, c, err, want)
		}
	}
}
