package tiers

import (
	"crypto"
	_ "crypto/md5" // these imports register the hashes that isWholeCredential uses
	_ "crypto/sha1"
	_ "crypto/sha256"
	_ "crypto/sha3"
	_ "crypto/sha512"
	"encoding/base64"
	"strings"
)

const (
	// hiddenID replaces a user name that may be a credential.
	hiddenID = "***"
	// maxDigestUser limits the user name that Identity.Name hashes and shows, in bytes.
	maxDigestUser = 256
)

// Name returns the identity without secrets, for use in logs and reports, for example
// "digest:alice". It returns "" for the "ip", "world" and "tag" schemes.
//
// A digest login without a password is named "digest:***", because its user name is its whole
// credential.
func (id Identity) Name() string {
	switch id.Scheme {
	case "ip", "world", "tag":
		return ""
	case "digest":
		user, hash, _ := strings.Cut(id.ID, ":")
		if len(user) > maxDigestUser || isWholeCredential(user, hash) {
			user = hiddenID
		}
		return "digest:" + user
	}
	return strings.TrimSuffix(id.Scheme+":"+id.ID, ":")
}

// isWholeCredential reports whether hash is the encoded digest of "USER" or "USER:", with any
// algorithm that members support.
func isWholeCredential(user, hash string) bool {
	var sum [64]byte
	for _, algorithm := range [...]crypto.Hash{
		crypto.SHA1, crypto.SHA224, crypto.SHA256, crypto.SHA384, crypto.SHA512, crypto.SHA512_224,
		crypto.SHA512_256, crypto.SHA3_224, crypto.SHA3_256, crypto.SHA3_384, crypto.SHA3_512,
		crypto.MD5,
	} {
		if base64.StdEncoding.EncodedLen(algorithm.Size()) != len(hash) {
			continue
		}
		h := algorithm.New()
		for _, part := range [...]string{user, ":"} {
			_, _ = h.Write([]byte(part)) // hash.Hash.Write never returns an error
			if base64.StdEncoding.EncodeToString(h.Sum(sum[:0])) == hash {
				return true
			}
		}
	}
	return false
}
