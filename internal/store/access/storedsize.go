package access

import "github.com/strata-coord/strata/tiers"

// EntrySize estimates the encoded size of an ACL entry for an identity.
func EntrySize(who tiers.Identity) int { return len(who.Scheme) + len(who.ID) + 4 }

// isLogin reports whether an entry with the scheme auth stands for the identity.
func isLogin(who tiers.Identity) bool {
	return who.Scheme == "digest" || who.Scheme == "sasl" || who.Scheme == "x509"
}

// Logins returns the number and total EntrySize of the entries that replace one with the scheme
// auth.
func Logins(caller []tiers.Identity) (entries, bytes int64) {
	for _, c := range caller {
		if isLogin(c) {
			entries++
			bytes += int64(EntrySize(c))
		}
	}
	return entries, bytes
}

// StoredSize returns the number and total EntrySize of the entries that Storable returns for a
// valid list. It does not build them, because their number is the product of two lengths.
func StoredSize(list []tiers.ACL, caller []tiers.Identity) (entries, bytes int64) {
	var auths int64
	seen := make(map[tiers.ACL]bool)
	for _, e := range list {
		if len(list) > 1 {
			if seen[e] {
				continue
			}
			seen[e] = true
		}
		if e.Who.Scheme == "auth" {
			auths++
		} else {
			entries++
			bytes += int64(EntrySize(e.Who))
		}
	}
	if auths == 0 {
		return entries, bytes
	}
	logins, loginBytes := Logins(caller)
	return entries + auths*logins, bytes + auths*loginBytes
}
