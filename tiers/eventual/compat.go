package eventual

import "fmt"

// predatesDropped reports whether the sender of p runs release 0.3.0 or earlier, which adopts a
// version vector even if it has missed dropped tombstones.
func predatesDropped(p *message) bool { return p.legacy || p.ignoresDropped }

// checkOldPeer refuses anti-entropy with a member of an old release that has missed dropped
// tombstones, given a message with its version vector. It would keep the deleted znodes under a
// vector that no longer shows the gap, and pass them on to new members.
func (s *replicator) checkOldPeer(p *message) error {
	if !predatesDropped(p) || !s.t.cfg.DropTombstones() {
		return nil
	}
	v := s.t.view
	v.mu.RLock()
	defer v.mu.RUnlock()
	if covers(p.known, v.records.Dropped()) {
		return nil
	}
	return fmt.Errorf("sync with member %s: it has missed deletions that its release cannot recover: upgrade it", p.from)
}
