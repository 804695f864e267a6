package servicedir

import "context"

// InstanceLister is an optional capability of the node that is passed to discovery.MarkWith. The
// node implements it if it already watches the service. During a partition, its watcher can list
// last known instances that a new watcher would not find, and these can be drained without force.
type InstanceLister interface {
	// ListsInstance reports whether the node's watcher of the service lists the instance.
	ListsInstance(ctx context.Context, id string) bool
}
