package coord

import "github.com/strata-coord/strata/tiers"

// feedingTier adds [tiers.Feeder], which streams the changes of a subtree, to a member's tier.
// Applications can then use it on members as they do on agents.
type feedingTier struct {
	tiers.Tier
	feed func(tiers.FeedQuery) (tiers.Feed, error)
}

// Feed implements [tiers.Feeder].
func (t *feedingTier) Feed(q tiers.FeedQuery) (tiers.Feed, error) { return t.feed(q) }
