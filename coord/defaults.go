package coord

import "github.com/strata-coord/strata/internal/apptier"

var _ apptier.Member = (*member)(nil)

// onSettings implements strong.Config.OnSettings.
func (m *member) onSettings(encoded []byte) {
	m.defaults.Observe(encoded)
	m.agreement.OnCommit(encoded)
}

// SafeDefaults implements apptier.Member. A new member serves clients shortly before the first
// settings are committed. A cluster at level 0 commits none.
func (m *member) SafeDefaults() bool {
	return !m.defaults.Decided() && m.strong.Level() > 0 || m.defaults.Safe()
}

// HasListing implements apptier.Member.
func (m *member) HasListing() bool {
	return m.cfg.ServerSpec != "" || m.cfg.ClientAddress != "" && m.cfg.ClientAddress != NoClientAddress
}

// EnableReconfig implements apptier.Member.
func (m *member) EnableReconfig() { m.reconfigEnabled.Store(true) }

// suspendsVotes implements membership.Config.SuspendsVotes.
func (m *member) suspendsVotes() bool {
	expectsEven := m.cfg.BootstrapExpect > 0 && m.cfg.BootstrapExpect%2 == 0
	return m.defaults.Safe() && m.cfg.fleet == nil && !m.reconfigEnabled.Load() && !expectsEven
}
