package tally

import (
	"context"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Each type that wraps a tiers.Tier must forward its optional interfaces, or declare why it does
// not.
func TestWrappersForwardCapabilities(t *testing.T) {
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "tier",
		Wrap: func(inner tiers.Tier) tiers.Tier { return New(Config{Tag: "app"}).Over(inner) },
	}, wrappertest.Wrapper{
		Type: "traced",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			return &traced{Tier: inner, tracer: noopTracer{}}
		},
	})
}

type noopTracer struct{ traffic.Tracer }

func (noopTracer) Begin(context.Context, *traffic.Step) (string, func(time.Time, error)) {
	return "", func(time.Time, error) {}
}
