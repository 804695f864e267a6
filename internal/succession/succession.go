// Package succession lets an instance with Role Auto move its agent connection to the cluster that
// an operator has recovered or restored in place of its own.
package succession

// Source is an optional capability of a agentclient.PinStore.
type Source interface {
	// Successor returns the ID and the member addresses of the cluster that has replaced the pinned
	// one, or an empty ID. The client then switches to it without further evidence.
	Successor(pinned string) (cluster string, members []string)
}
