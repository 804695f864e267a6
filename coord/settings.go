package coord

import (
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
)

// ClusterSettings are what all members of a cluster have alike: what a path shows, and how long a
// session lives, must not depend on the member that is asked. The cluster keeps them, and a
// member that is told others follows it, or refuses to start: see RoutesError.
type ClusterSettings struct {
	// Routes are complete, and sorted by prefix.
	Routes []Route
	// Tick, MinSessionTimeout and MaxSessionTimeout are as in Config.
	Tick, MinSessionTimeout, MaxSessionTimeout time.Duration
	// Revision counts the cluster's decisions; 0: there was none yet, and each member has what it
	// was told.
	Revision uint64
	// Since is when the routes were decided, by the clock of the member that led; zero: not yet.
	Since time.Time
	// Closed are prefixes that no member shows for a moment, as they go to another tree: see
	// Node.ChangeRoutes.
	Closed []string
}

// MarshalJSON encodes the settings with snake_case names and durations such as "2s".
func (s ClusterSettings) MarshalJSON() ([]byte, error) { return s.internal().MarshalJSON() }

// UnmarshalJSON decodes the output of MarshalJSON. Missing fields become zero.
func (s *ClusterSettings) UnmarshalJSON(b []byte) error {
	var decoded routing.Settings
	err := decoded.UnmarshalJSON(b)
	*s = publicSettings(decoded)
	return err
}

func (s *ClusterSettings) internal() routing.Settings {
	return routing.Settings{
		Routes: internalRoutes(s.Routes), Tick: s.Tick, MinSessionTimeout: s.MinSessionTimeout,
		MaxSessionTimeout: s.MaxSessionTimeout, Revision: s.Revision, Since: s.Since,
		Closed: s.Closed,
	}
}

func publicSettings(s routing.Settings) ClusterSettings {
	return ClusterSettings{
		Routes: publicRoutes(s.Routes), Tick: s.Tick, MinSessionTimeout: s.MinSessionTimeout,
		MaxSessionTimeout: s.MaxSessionTimeout, Revision: s.Revision, Since: s.Since,
		Closed: s.Closed,
	}
}

func (m *member) settings() ClusterSettings { return publicSettings(m.agreement.Current()) }

// explicitSettings returns the routes and timeouts that c specifies, as opposed to those it leaves
// to the cluster. Call it before c.complete.
func (c *Config) explicitSettings() (s routing.Settings, err error) {
	if len(c.Routes) > 0 {
		if s.Routes, err = routing.Complete(internalRoutes(c.Routes)); err != nil {
			return s, err
		}
	}
	if c.Tick > 0 || c.MinSessionTimeout > 0 || c.MaxSessionTimeout > 0 {
		done := *c
		if err := done.complete(); err != nil {
			return s, err
		}
		s.Tick = done.Tick
		s.MinSessionTimeout, s.MaxSessionTimeout = done.MinSessionTimeout, done.MaxSessionTimeout
	}
	return s, nil
}

func (m *member) newAgreement(explicit routing.Settings) (*routing.Agreement, error) {
	c := &m.cfg
	return routing.NewAgreement(routing.AgreementConfig{
		Name: c.Name, Explicit: explicit,
		Initial: routing.Settings{
			Routes: internalRoutes(c.Routes), Tick: c.Tick,
			MinSessionTimeout: c.MinSessionTimeout, MaxSessionTimeout: c.MaxSessionTimeout,
		},
		Stored: m.dir.Settings(), Established: m.dir.Cluster() != nil,
		HasTier:     func(name string) bool { return c.Tiers[name] != nil },
		PublicError: publicRoutingError, Logger: m.log,
	})
}
