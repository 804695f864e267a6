package coord

import "github.com/strata-coord/strata/tiers/eventual"

// SetGossipParts gives the tests in package coord_test access to Config.gossipParts.
func SetGossipParts(c *Config, f func(*eventual.Config)) { c.gossipParts = f }
