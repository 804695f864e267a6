package coord

import (
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/peernet"
)

var (
	// ErrNoKey indicates that other machines can reach Config.Bind, but no cluster key is
	// configured to authenticate members.
	ErrNoKey = errors.New("other machines can reach this address, and without a cluster key any of them can act as a member")
	// ErrKeyFile indicates that Config.KeyFile is unreadable, contains no keys, or is accessible to
	// other users.
	ErrKeyFile = peernet.ErrKeyFile
)

// NewKey generates a random cluster key, encoded as a line for Config.KeyFile.
func NewKey() string { return peernet.NewKey() }

// keys loads the cluster keys from KeyFile, or returns ErrKeyFile. Without a KeyFile, it returns
// ErrNoKey if other machines can reach Bind. It only logs a warning instead if InsecureMembers is
// set, or if the application supplies the network, which may authenticate peers itself.
func (c *Config) keys() (peernet.Keys, error) {
	if c.KeyFile != "" {
		keys, err := peernet.ReadKeys(c.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("coord: Config.KeyFile: %w", err)
		}
		return keys, nil
	}
	reachable := peernet.Reachable(c.Network, c.Bind)
	switch {
	case reachable && !c.InsecureMembers:
		return nil, fmt.Errorf("coord: Config.Bind %s: %w: set Config.KeyFile to the same key on all members", c.Bind, ErrNoKey)
	case c.Standalone: // it needs no key, because no process can join it
	case reachable || c.customNetworkMayBeReachable():
		c.Logger.Warn("the peer port is unauthenticated and other machines can reach it: use it only on a trusted network, or configure a cluster key", "address", c.Bind)
	}
	return nil, nil
}

// customNetworkMayBeReachable reports whether the application supplies the network, and Bind is not
// evidently a loopback address. The network of package coordtest has no other machines.
func (c *Config) customNetworkMayBeReachable() bool {
	_, simulated := c.Network.(simulatedDisk)
	host, _, _ := net.SplitHostPort(c.Bind) // the network reports an invalid address
	return !peernet.IsSystem(c.Network) && !simulated && host != "localhost" &&
		!net.ParseIP(host).IsLoopback()
}

// checkAccess validates Standalone, RefuseAnonymous and SuperUsers.
func (c *Config) checkAccess() error {
	if c.Standalone && (c.Role != Voter || c.KeyFile != "" || c.TLS != TLS{} || len(c.Join) > 0 ||
		c.InsecureMembers) {
		return errors.New("coord: Config.Standalone requires the role Voter, and excludes KeyFile, TLS, Join and InsecureMembers")
	}
	if c.RefuseAnonymous && c.Role == Auto && c.admitsAnonymous() {
		return errAnonymousFleet
	}
	if err := identity.SuperUsers(c.SuperUsers).Check(); err != nil {
		return fmt.Errorf("coord: Config.SuperUsers: %w", err)
	}
	return nil
}

// CheckKey validates Config.Bind, Config.KeyFile and Config.InsecureMembers as [Open] would,
// without starting a node. It returns [ErrKeyFile] or [ErrNoKey].
func CheckKey(bind, keyFile string, insecureMembers bool) error {
	c := Config{Bind: bind, KeyFile: keyFile, InsecureMembers: insecureMembers,
		Network: peernet.System(), Logger: slog.New(slog.DiscardHandler)}
	_, err := c.keys()
	return err
}
