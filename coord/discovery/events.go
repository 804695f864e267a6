package discovery

import (
	"bytes"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/internal/servicedir"
	"github.com/strata-coord/strata/internal/notify"
	"github.com/strata-coord/strata/tiers"
)

// fewEvents is the number of changed instances that are always remembered one by one.
const fewEvents = 4096

// news is the latest that is known of one znode.
type news struct {
	data []byte // as far as known: see read
	gone bool   // data is then what it held before, if that came with an earlier event
	read bool   // data must be read
}

// events is the watch on a service: it collects what has changed. It is the tiers.Watcher, so it
// must not block.
type events struct {
	dir  string
	wake notify.Signal

	settingsPath    string
	settingsChanged notify.Signal

	mu    sync.Mutex
	all   bool            // read everything. Guarded by mu
	names map[string]news // by znode name; empty if all. Guarded by mu
	most  int             // how many names are remembered one by one. Guarded by mu
}

func newEvents(dir string) *events {
	return &events{
		dir: dir, wake: notify.NewSignal(), all: true, most: fewEvents,
		settingsPath: settingsPath(dir), settingsChanged: notify.NewSignal(),
	}
}

// Notify implements tiers.Watcher. An event at the service itself may stand for any change: that is
// how a tier tells its watchers that they may have missed some.
func (e *events) Notify(ev tiers.Event) {
	if tiers.AtOrBelow(ev.Path, settingsRoot) {
		if ev.Path == e.settingsPath || ev.Path == settingsRoot {
			e.settingsChanged.Set()
		}
		return
	}
	name, child := strings.CutPrefix(ev.Path, e.dir+"/")
	if child && strings.Contains(name, "/") {
		return // below an instance
	}
	e.mu.Lock()
	was, known := e.names[name]
	switch {
	case e.all:
	case !child, !known && len(e.names) >= e.most:
		e.all, e.names = true, nil
	default:
		if e.names == nil {
			e.names = make(map[string]news)
		}
		e.names[name] = newsOf(name, was, &ev)
	}
	e.mu.Unlock()
	e.wake.Set()
}

// newsOf adds an event to what is known of its znode.
func newsOf(name string, n news, ev *tiers.Event) news {
	switch ev.Type {
	case tiers.NodeDeleted:
		n.gone, n.read = true, false
	case tiers.NodeCreated, tiers.NodeDataChanged:
		// Only a read distinguishes empty from null data, and an instance from a nested service.
		ambiguous := ev.Data == nil || servicedir.HasMarker(ev.Data) ||
			!bytes.HasPrefix(ev.Data, []byte("{")) && servicedir.MayBeNested(name)
		n = news{data: ev.Data, read: ambiguous || !forAll(ev.ACL)}
	}
	return n
}

var anybody = tiers.Identity{Scheme: "world", ID: "anyone"}

// forAll tells whether everybody may read a znode.
func forAll(acl []tiers.ACL) bool {
	return slices.ContainsFunc(acl, func(a tiers.ACL) bool {
		return a.Perms&tiers.PermRead != 0 && a.Who == anybody
	})
}

// take empties e. From now on it remembers as many names as are known: to read everything then
// costs no more than the events did.
func (e *events) take(known int) (all bool, names map[string]news) {
	e.mu.Lock()
	defer e.mu.Unlock()
	all, names = e.all, e.names
	e.all, e.names, e.most = false, nil, max(known, fewEvents)
	return all, names
}

// giveBack undoes take. What has come since is newer.
func (e *events) giveBack(all bool, names map[string]news) {
	defer e.wake.Set()
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.all = e.all || all; e.all {
		e.names = nil
		return
	}
	if e.names == nil {
		e.names = make(map[string]news)
	}
	for name, n := range names {
		if _, newer := e.names[name]; !newer {
			e.names[name] = n
		}
	}
}
