package identity

import (
	"crypto"
	_ "crypto/md5" // these imports register the hashes in digestHashes
	_ "crypto/sha1"
	_ "crypto/sha256"
	_ "crypto/sha3"
	_ "crypto/sha512"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// digestHashes are the hashes of the digest scheme. The first is the default.
// tiers.Identity.Name must know all of them.
var digestHashes = []crypto.Hash{
	crypto.SHA1, crypto.SHA224, crypto.SHA256, crypto.SHA384, crypto.SHA512, crypto.SHA512_224,
	crypto.SHA512_256, crypto.SHA3_224, crypto.SHA3_256, crypto.SHA3_384, crypto.SHA3_512, crypto.MD5,
}

// Algorithm is a hash of the digest scheme. The zero value is SHA-1.
type Algorithm struct{ index int }

// ParseAlgorithm parses an algorithm's Java name, ignoring case and hyphens. "" is SHA-1.
func ParseAlgorithm(name string) (Algorithm, error) {
	plain := func(s string) string { return strings.ToUpper(strings.ReplaceAll(s, "-", "")) }
	if name == "" || plain(name) == "SHA" {
		return Algorithm{}, nil
	}
	for i, h := range digestHashes {
		if plain(h.String()) == plain(name) {
			return Algorithm{i}, nil
		}
	}
	return Algorithm{}, fmt.Errorf("unsupported digest algorithm %q: want one of %v", name, digestHashes)
}

// AlgorithmsOfSize returns the algorithms whose hashes have the given size in bytes.
func AlgorithmsOfSize(size int) (all []Algorithm) {
	for i, h := range digestHashes {
		if h.Size() == size {
			all = append(all, Algorithm{i})
		}
	}
	return all
}

func (a Algorithm) String() string { return digestHashes[a.index].String() }

// Size returns the size of the algorithm's hashes in bytes.
func (a Algorithm) Size() int { return digestHashes[a.index].Size() }

// Login returns the identity of a "USER:PASSWORD" credential. Every password is valid, and yields a
// different identity.
func (a Algorithm) Login(credential string) tiers.Identity {
	user, _, _ := strings.Cut(credential, ":")
	h := digestHashes[a.index].New()
	_, _ = h.Write([]byte(credential)) // hash.Hash.Write never returns an error
	return tiers.Identity{Scheme: Digest, ID: user + ":" + base64.StdEncoding.EncodeToString(h.Sum(nil))}
}

// Login is [Algorithm.Login] with the default algorithm.
func Login(credential string) tiers.Identity { return Algorithm{}.Login(credential) }

// Password returns the password of a "USER:PASSWORD" credential.
func Password(credential string) string {
	_, password, _ := strings.Cut(credential, ":")
	return password
}

// IsPassword reports whether password yields the digest ID with any of the algorithms.
func IsPassword(id, password string) bool {
	user, _, _ := strings.Cut(id, ":")
	for _, a := range AlgorithmsOfSize(HashSize(id)) {
		// ZooKeeper also accepts a credential without a colon.
		if a.Login(user+":"+password).ID == id || password == "" && a.Login(user).ID == id {
			return true
		}
	}
	return false
}

// HashSize returns the size of the hash in a digest ID of the form USER:BASE64, or 0 if no
// algorithm yields that ID.
func HashSize(id string) int {
	_, text, _ := strings.Cut(id, ":")
	sum, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(AlgorithmsOfSize(len(sum))) == 0 {
		return 0
	}
	return len(sum)
}
