package throttle

import "github.com/strata-coord/strata/internal/agent/agentserver"

// The server for agents finds these methods by an assertion. The layers let only a test import it.
var _ agentserver.Throttler = (*limitedTier)(nil)
