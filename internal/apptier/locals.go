package apptier

import (
	"reflect"
	"sync"

	"github.com/strata-coord/strata/tiers"
)

// Locals holds the state that the users of a recipe share within one node. A [Node] embeds it under
// an unexported name. It has no exported methods, so it adds nothing to the node's API.
type Locals struct {
	values sync.Map // maps the reflect.Type of T to a *T
}

// localsHolder is implemented by the nodes that embed Locals.
type localsHolder interface{ nodeLocals() *Locals }

var _ localsHolder = (*Locals)(nil)

func (l *Locals) nodeLocals() *Locals { return l }

// Local returns the T of the node whose tier is t. It calls create if the node has none yet. It
// returns nil for any other tier, including a wrapper, which may change what its users observe.
func Local[T any](t tiers.Tier, create func() *T) *T {
	entry := EntryOf(t)
	if entry == nil {
		return nil
	}
	holder, ok := entry.Node.(localsHolder)
	if !ok || entry.Node.Tier() != t {
		return nil
	}
	values, key := &holder.nodeLocals().values, reflect.TypeFor[T]()
	v, ok := values.Load(key)
	if !ok {
		v, _ = values.LoadOrStore(key, create())
	}
	local, _ := v.(*T) // the key determines the type
	return local
}
