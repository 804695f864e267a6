package coord

import (
	"testing"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/internal/testkit/wrappertest"
	"github.com/strata-coord/strata/tiers"
)

// Each type that wraps a tiers.Tier must forward its optional interfaces, or declare why it does
// not.
func TestWrappersForwardCapabilities(t *testing.T) {
	m := openNode(t, Config{Name: "one", Dir: t.TempDir(), Bind: "127.0.0.1:0"}).member()
	wrappertest.Check(t, wrappertest.Wrapper{
		Type: "validatingTier",
		Wrap: func(inner tiers.Tier) tiers.Tier {
			v := m.newValidatingTier(&sessions.Tier{Tier: inner})
			v.Feeder = feederOf{inner}
			return v
		},
		HidesUncopied: "it wraps only a member's router, which has no cache",
	}, wrappertest.Wrapper{
		Type:          "customTier",
		Wrap:          func(inner tiers.Tier) tiers.Tier { return &customTier{Tier: inner} },
		Routable:      true,
		HidesFeed:     "agents would cache a tree whose zxids differ between members",
		HidesUncopied: "the router identifies a tree by one Tier value",
	})
}

// feederOf opens the change feeds of a tier.
type feederOf struct{ tier tiers.Tier }

func (f feederOf) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return tiers.FeedOf(f.tier, q) }
