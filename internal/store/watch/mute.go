package watch

// Mute makes Fire ignore the events of the paths for which muted returns true. Their one-shot
// watches stay armed. If muted is nil, all events are delivered. muted runs under the hub's lock.
func (h *Hub) Mute(muted func(path string) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.muted = muted
}
