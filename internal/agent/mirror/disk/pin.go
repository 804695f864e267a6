package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// pinFile is the file that records the one cluster that the agent may connect to. It holds the
// cluster ID and member addresses, followed by the configured addresses. It is separate from the
// index because an agent that caches nothing needs it too.
const pinFile = "pin"

// readPin loads the ID of the cluster that the agent was restricted to before it restarted. The ID
// is ignored if none of the currently configured addresses was known then: changing all addresses
// is how an operator moves an agent to another cluster.
func (d *Disk) readPin() {
	var seeds []string
	o, err := d.readOrigin(pinFile, func(r *reader) error { return r.block(&seeds) })
	if err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			d.quarantine(pinFile, err)
		}
		o, seeds = &d.origin, nil // a cache that release 0.2.0 stored has no pin file
	}
	if slices.ContainsFunc(d.cfg.Members, func(addr string) bool {
		return slices.Contains(o.Members, addr) || slices.Contains(seeds, addr)
	}) {
		d.pin = *o
		// If the agent crashed while switching to a re-created cluster, the cache may still hold
		// the previous cluster's data.
		d.trusted = d.trusted && d.origin.Cluster == o.Cluster
	}
}

// LoadPin returns the ID and member addresses of the one cluster that the agent may connect to, as
// they were stored when d was opened. The ID is empty if none was stored.
func (d *Disk) LoadPin() (cluster string, members []string) {
	if d == nil {
		return "", nil
	}
	return d.pin.Cluster, d.pin.Members
}

// SavePin atomically stores the ID and member addresses of the agent's cluster, so that the agent
// rejects other clusters after a restart. It returns ErrBusy while another process owns the
// directory. It may run concurrently with any method except itself and Close.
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
