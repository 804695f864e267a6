package discovery

import (
	"bytes"
	"strings"
	"sync"

	"github.com/strata-coord/strata/internal/auth/aclcheck"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/internal/recipe/servicedir"
	"github.com/strata-coord/strata/tiers"
)

// minTrackedEvents is the minimum number of changed instances that a watcher tracks individually
// before it falls back to reading the whole service.
const minTrackedEvents = 4096

// znodeUpdate summarizes the pending events for one instance's znode.
type znodeUpdate struct {
	data    []byte // the latest data, unless read is set
	deleted bool   // the znode was deleted; data is its last content, if an event carried it
	read    bool   // the events are insufficient, so the znode must be read
}

// events collects the pending changes to a service. It implements tiers.Watcher, so its methods
// must not block.
type events struct {
	dir  string
	wake notify.Signal

	settingsPath    string
	settingsChanged notify.Signal

	mu    sync.Mutex
	all   bool                   // the whole service must be read; guarded by mu
	names map[string]znodeUpdate // by znode name; unused if all is set; guarded by mu
	limit int                    // maximum size of names; guarded by mu
}

func newEvents(dir string) *events {
	return &events{
		dir: dir, wake: notify.NewSignal(), all: true, limit: minTrackedEvents,
		settingsPath: settingsPath(dir), settingsChanged: notify.NewSignal(),
	}
}

// Notify implements tiers.Watcher. An event for the service's own znode triggers a full read,
// because tiers use such an event to signal that notifications may have been missed.
func (e *events) Notify(ev tiers.Event) {
	if tiers.AtOrBelow(ev.Path, settingsRoot) {
		if ev.Path == e.settingsPath || ev.Path == settingsRoot {
			e.settingsChanged.Set()
		}
		return
	}
	name, child := strings.CutPrefix(ev.Path, e.dir+"/")
	if child && strings.Contains(name, "/") {
		return // ignore descendants of an instance
	}
	e.mu.Lock()
	was, known := e.names[name]
	switch {
	case e.all:
	case !child, !known && len(e.names) >= e.limit:
		e.all, e.names = true, nil
	default:
		if e.names == nil {
			e.names = make(map[string]znodeUpdate)
		}
		e.names[name] = mergeEvent(name, was, &ev)
	}
	e.mu.Unlock()
	e.wake.Set()
}

// mergeEvent merges an event into the pending update of its znode.
func mergeEvent(name string, n znodeUpdate, ev *tiers.Event) znodeUpdate {
	switch ev.Type {
	case tiers.NodeDeleted:
		n.deleted, n.read = true, false
	case tiers.NodeCreated, tiers.NodeDataChanged:
		// Read the znode if the event's data is ambiguous: an event cannot distinguish empty data
		// from null data, or an instance from the znode of a nested service.
		ambiguous := ev.Data == nil || servicedir.HasMarker(ev.Data) ||
			!bytes.HasPrefix(ev.Data, []byte("{")) && servicedir.MayBeNested(name)
		public := len(ev.ACL) > 0 && aclcheck.IsWorldReadable(ev.ACL) // an event may lack the ACL
		n = znodeUpdate{data: ev.Data, read: ambiguous || !public}
	}
	return n
}

// take returns and clears the pending changes. The number of known instances becomes the limit on
// how many changes are tracked individually, so that rereading the whole service never costs more
// than the events that caused it.
func (e *events) take(known int) (all bool, names map[string]znodeUpdate) {
	e.mu.Lock()
	defer e.mu.Unlock()
	all, names = e.all, e.names
	e.all, e.names, e.limit = false, nil, max(known, minTrackedEvents)
	return all, names
}

// restore marks changes as pending again after a failed attempt to apply them. It does not
// overwrite newer events.
func (e *events) restore(all bool, names map[string]znodeUpdate) {
	defer e.wake.Set()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.all = e.all || all; e.all {
		e.names = nil
		return
	}
	if e.names == nil {
		e.names = make(map[string]znodeUpdate)
	}
	for name, n := range names {
		if _, newer := e.names[name]; !newer {
			e.names[name] = n
		}
	}
}
