package coord

import "github.com/strata-coord/strata/tiers"

// feedingTier adds change feeds to a member's tier, so that applications have them on members as
// they do on agents.
type feedingTier struct {
	tiers.Tier
	feed func(tiers.FeedQuery) (tiers.Feed, error)
}

// Feed implements [tiers.Feeder].
func (t *feedingTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return t.feed(q) }
