package tiers

import "time"

// Loss records an ephemeral znode that disappeared without a request from a client: its session
// expired, or its member became unreachable. See [WantLosses].
type Loss struct {
	// Name is the znode's name. It is empty if the caller may not read the znode, or if the znode
	// has since been created again.
	Name string
	Time time.Time // when the member observed the loss
	// Data is the znode's last data. It may be nil if the member has restarted since. It is shared
	// and must not be modified.
	Data []byte
	// Siblings is the largest number of children that the parent had between the loss of this
	// ephemeral znode and the loss of the next one. Service discovery uses it to estimate the
	// fraction of instances that vanished.
	Siblings int
}
