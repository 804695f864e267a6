package rollout

import (
	"slices"

	"github.com/strata-coord/strata/coord/discovery"
)

// This file applies planned exits to the services that a rollout monitors.

// locate records the host of each registered instance, because that cannot be determined once the
// instance has been deregistered.
func (w *watch) locate(hs hosts) {
	byAddr := hs.byAddr()
	for i := range w.Set().All() {
		if name := hs.hostOf(i, byAddr); name != "" {
			w.hosts[i.ID] = name
		}
	}
}

// hasExited reports whether a planned exit covers the service instance with the given ID. That is
// so if all processes of its host have left, or if one has left and the instance is deregistered.
func (t *stepState) hasExited(w *watch, id string) bool {
	h := t.exited[w.hosts[id]]
	return h != nil && (h.Left || w.Set().Get(id) == nil)
}

// replaceExitedInstances updates the baseline of each monitored service after planned exits on
// canaries. It removes the instances that have exited, which count as neither healthy nor failed,
// and adds their healthy replacements on the same hosts. It reports whether the record has changed.
func (t *stepState) replaceExitedInstances() (changed bool) {
	for path, b := range t.record.Before {
		w := t.watch[path]
		if w == nil || len(t.exited) == 0 || w.Set().Rule() == discovery.KeptCut {
			continue
		}
		ids := slices.Clone(b.New)
		canaries := t.hosts.namesInAudience(t.record.Name, &t.entry.Has)
		for i := range w.Set().All() {
			host := w.hosts[i.ID]
			if i.State.TakesCalls() && len(ids) < maxInstances && t.exited[host] != nil &&
				slices.Contains(canaries, host) && !slices.Contains(ids, i.ID) {
				ids = append(ids, i.ID)
			}
		}
		ids = slices.DeleteFunc(ids, func(id string) bool { return t.hasExited(w, id) })
		if !slices.Equal(ids, b.New) {
			t.record.Before[path], changed = Instances{New: ids, Others: b.Others}, true
		}
	}
	return changed
}
