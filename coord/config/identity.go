package config

import (
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

// Digest returns the identity that a ZooKeeper client has after addauth("digest", "user:password").
// ACLs refer to the user by the ID of this identity. To use it through an agent, also pass it with
// the password to the Login method of the agent or node.
func Digest(user, password string) tiers.Identity {
	return identity.Login(user + ":" + password)
}
