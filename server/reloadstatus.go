package server

import (
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/sys/align"
	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/zkcompat"
)

// reloadChecks holds the arguments of Server.ReportReloadErr.
type reloadChecks struct {
	mu   sync.Mutex
	list []func() error // guarded by mu
}

// ReportReloadErr includes a file that the application reloads itself in the server's status, such
// as the tokens behind coord.Config.AgentByToken. While check returns an error, the status has a
// warning with its text, which must not contain a secret. Probes are not affected. The server calls
// check every second and for each status request, possibly concurrently.
func (s *Server) ReportReloadErr(check func() error) {
	s.api.reloads.mu.Lock()
	defer s.api.reloads.mu.Unlock()
	s.api.reloads.list = append(s.api.reloads.list, check)
}

// reloadPollInterval is how often the server checks its files for changes.
const reloadPollInterval = time.Second

// pollFiles reloads changed files until the server stops, even if no client uses them. Otherwise an
// idle server would miss the removal of a credential, and keep that credential if a later edit made
// the file unparsable.
func (s *Server) pollFiles() {
	for range align.Ticks(s.running, reloadPollInterval) {
		s.failedReloads() // each check reloads its files, and logs its own errors
	}
}

// failedReloads describes the changed files of the listeners and of the application that cannot be
// loaded. The node reports its own.
func (s *Server) failedReloads() (lines []string) {
	s.api.reloads.mu.Lock()
	checks := slices.Clone(s.api.reloads.list)
	s.api.reloads.mu.Unlock()
	for _, c := range []*zkcompat.Certificates{s.zkAuth.certs, s.adminAuth.certs} {
		if c != nil {
			checks = append(checks, c.ReloadErr)
		}
	}
	if users := s.zkAuth.users; users != nil {
		checks = append(checks, users.ReloadErr)
	}
	if users := s.adminAuth.users; users != nil {
		checks = append(checks, users.ReloadErr)
	}
	if keytab, ok := s.zkAuth.kerberos.(reload.Reporter); ok {
		checks = append(checks, keytab.ReloadErr)
	}
	for _, check := range checks {
		// Both listeners may use the same files.
		if err := check(); err != nil && !slices.Contains(lines, err.Error()) {
			lines = append(lines, err.Error())
		}
	}
	return lines
}

// failingRegistrations returns the failing entries of the binary's services setting. The binary's
// FileSync runs them, because both settings reload together.
func (s *Server) failingRegistrations() []admin.FailingRegistration {
	if r, ok := s.cfg.FileSync.(admin.Registrar); ok {
		return r.FailingRegistrations()
	}
	return nil
}
