package api

import (
	"time"

	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/sessioninfo"
)

// LockList is the response of /v1/locks.
type LockList struct {
	Locks []Lock `json:"locks"`
	Count int    `json:"count"`          // matches, including those not listed
	Note  string `json:"note,omitempty"` // describes locks that this process omits
	// Hidden is the number of znodes that ACLs made unreadable. It includes those that do not match
	// the search text, because otherwise repeated searches could reveal their paths.
	Hidden int `json:"hidden,omitempty"`
	// Coverage names the members that have described their clients. It is nil if no lock is listed.
	// The locks themselves do not depend on it.
	Coverage *clusterquery.Coverage `json:"coverage,omitempty"`
}

// Lock is one lock in a LockList.
type Lock struct {
	Path string `json:"path"`
	// Holders and Waiting are truncated to 100 entries; the counts are not. Waiting is in queue
	// order.
	Holders      []Claimant `json:"holders"`
	HolderCount  int        `json:"holder_count"`
	Waiting      []Claimant `json:"waiting"`
	WaitingCount int        `json:"waiting_count"`
}

// Claimant is a client that holds or waits for a lock.
type Claimant struct {
	Since   time.Time `json:"since"` // when it requested the lock
	Session string    `json:"session"`
	Znode   string    `json:"znode"`
	Name    string    `json:"name,omitempty"`   // the data of its znode
	Member  string    `json:"member,omitempty"` // the member that the client is connected to
	sessioninfo.Description
	Reads bool `json:"reads,omitempty"` // it shares the lock with other readers
	// Ending is set if an administrator has ended its session, whose lease has not yet run out.
	Ending bool `json:"ending,omitempty"`
}

// ShardGroups is the response of /v1/shards without a path.
type ShardGroups struct {
	// Groups has the paths of the groups with running instances, followed by those in Stopped.
	Groups []string `json:"groups"`
	// Stopped has the groups without running instances that the member has seen running.
	Stopped []string `json:"stopped,omitempty"`
	// Health is set only on request, and covers at most the first 100 groups.
	Health []ShardHealth `json:"health,omitempty"`
	Hidden int           `json:"hidden,omitempty"` // see LockList.Hidden
	Note   string        `json:"note,omitempty"`   // set if this process could not search every path
	// Stale is set if the server has no quorum or lags. Which shards are served is then unknown, so
	// Health is omitted.
	Stale bool `json:"stale,omitempty"`
}

// ShardHealth counts the shards of one group. It can be some seconds old.
type ShardHealth struct {
	Path   string `json:"path"`
	Shards int    `json:"shards"`
	Served int    `json:"served"` // the shards that have a ready primary
	// Failed counts the other shards, except those that an ordinary move explains.
	Failed int `json:"failed"`
	// Underreplicated counts the shards that lack a secondary, except during an ordinary move.
	Underreplicated int `json:"underreplicated,omitempty"`
}
