package routing

import "sync/atomic"

// DefaultsTracker follows Settings.SafeDefaults. Its methods do not block.
//
// Releases up to 0.10.0 drop that field whenever they encode the settings: in an offer, in their
// data directory, and in a commit. A member therefore keeps the field once it has seen it, and
// commits it again when it leads.
type DefaultsTracker struct {
	decided atomic.Bool // committed settings have been observed
	safe    atomic.Bool
}

// Observe records encoded settings from the log or the data directory. Agreement reports invalid
// ones.
func (d *DefaultsTracker) Observe(encoded []byte) {
	s, err := decodeSettings(encoded)
	if err != nil || s.Revision == 0 {
		return
	}
	if s.SafeDefaults {
		d.safe.Store(true)
	}
	d.decided.Store(true)
}

// Decided reports whether the cluster is known to have committed its first settings.
func (d *DefaultsTracker) Decided() bool { return d.decided.Load() }

// Safe reports whether any committed settings had SafeDefaults.
func (d *DefaultsTracker) Safe() bool { return d.safe.Load() }
