package lease

import (
	"fmt"

	"github.com/strata-coord/strata/tiers"
)

// ErrClusterReplaced is the error of an agent's requests while it switches to a rebuilt cluster.
// The sessions of the previous cluster have ended, so the agent must not resume them offline.
var ErrClusterReplaced = fmt.Errorf("%w: the cluster was replaced by a rebuilt one",
	tiers.ErrUnavailable)
