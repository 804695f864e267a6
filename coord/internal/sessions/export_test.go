package sessions

import "github.com/strata-coord/strata/tiers"

// PasswordForTest returns the password for any session ID, even one that was never issued.
func (m *Manager) PasswordForTest(id tiers.SessionID) [16]byte {
	p, err := m.password(id)
	if err != nil {
		return [16]byte{}
	}
	return p
}
