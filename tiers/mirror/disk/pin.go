package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// pinFile holds an origin with the cluster ID and member addresses, followed by the configured
// addresses. It is separate from the index because an agent that caches nothing is pinned too.
const pinFile = "pin"

// readPin loads the pin. It applies only if a configured address was known when it was saved:
// changing all addresses is how an operator moves an agent to another cluster.
func (d *Disk) readPin() {
	var seeds []string
	o, err := d.readOrigin(pinFile, func(r *reader) error { return r.block(&seeds) })
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			d.quarantine(pinFile, err)
		}
		o, seeds = &d.origin, nil // 0.2.0 recorded its cluster only in the cache
	}
	if slices.ContainsFunc(d.cfg.Members, func(addr string) bool {
		return slices.Contains(o.Members, addr) || slices.Contains(seeds, addr)
	}) {
		d.pin = *o
		// After a crash during an adoption, the cache may still be that of the previous cluster.
		d.trusted = d.trusted && d.origin.Cluster == o.Cluster
	}
}

// LoadPin returns the cluster to which the agent was pinned when d was opened, and its member
// addresses. The cluster is empty if there was none.
func (d *Disk) LoadPin() (cluster string, members []string) {
	if d == nil {
		return "", nil
	}
	return d.pin.Cluster, d.pin.Members
}

// SavePin atomically stores the pin for the next start. It returns ErrBusy while another process
// owns the directory. It may run concurrently with any method except itself and Close.
func (d *Disk) SavePin(cluster string, members []string) error {
	if d == nil {
		return nil
	}
	o := &origin{Cluster: cluster, Members: members}
	if _, err := d.write(pinFile, o, func(w *writer) { w.block(d.cfg.Members) }); err != nil {
		return fmt.Errorf("save the ID of the agent's cluster in %s: %w", d.dir, err)
	}
	return nil
}
