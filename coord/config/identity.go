package config

import (
	"crypto/sha1"
	"encoding/base64"

	"github.com/strata-coord/strata/tiers"
)

// Digest returns the identity that a ZooKeeper client has after addauth("digest", "user:password").
// ACLs refer to the user by the ID of this identity.
func Digest(user, password string) tiers.Identity {
	sum := sha1.Sum([]byte(user + ":" + password)) // ZooKeeper's digest scheme requires SHA-1
	return tiers.Identity{
		Scheme: "digest", ID: user + ":" + base64.StdEncoding.EncodeToString(sum[:]),
	}
}
