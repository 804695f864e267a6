package cluster

import "time"

// WithSlowDisk returns a Kind whose members on loopback support Cluster.SetFsyncDelay. It requires
// root and Linux 5.19.
func (k Kind) WithSlowDisk() Kind {
	k.slowDisk = true
	return k
}

// SetFsyncDelay adds d to each later fsync of every member. It has no effect unless the Kind has a
// slow disk.
func (c *Cluster) SetFsyncDelay(d time.Duration) {
	if c.disk != nil {
		c.disk.Set(d, 1)
	}
}
