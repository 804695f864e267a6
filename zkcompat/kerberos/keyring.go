package kerberos

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
)

// maxKeytab is the maximum size of a keytab in bytes.
const maxKeytab = 1 << 20

// keyring holds the usable keys of a keytab. It is immutable.
type keyring struct {
	keys         map[string][]keytab.Entry // by service principal; the newest version is first
	defaultRealm string
}

// isAES reports whether an encryption type is supported. DES and RC4 are deprecated (RFC 6649 and
// RFC 8429), and use another format for GSSAPI tokens.
func isAES(etype int32) bool {
	switch etype {
	case etypeID.AES128_CTS_HMAC_SHA1_96, etypeID.AES256_CTS_HMAC_SHA1_96,
		etypeID.AES128_CTS_HMAC_SHA256_128, etypeID.AES256_CTS_HMAC_SHA384_192:
		return true
	}
	return false
}

// readKeyring loads the AES keys of principal, or of all principals if it is empty.
func readKeyring(path, principal, defaultRealm string) (*keyring, error) {
	entries, err := readKeytab(path)
	if err != nil {
		return nil, err
	}
	k := &keyring{keys: make(map[string][]keytab.Entry), defaultRealm: defaultRealm}
	available, realms := make(map[string]bool), make(map[string]bool)
	slices.SortStableFunc(entries, func(a, b keytab.Entry) int {
		return cmp.Compare(b.KVNO, a.KVNO)
	})
	for _, e := range entries {
		if !isAES(e.Key.KeyType) {
			continue
		}
		name := e.Principal.String()
		available[name] = true
		if principal == "" || name == principal || name == principal+"@"+e.Principal.Realm {
			k.keys[name] = append(k.keys[name], e)
			realms[e.Principal.Realm] = true
		}
	}
	if len(available) == 0 {
		return nil, fmt.Errorf("keytab %s has no AES keys: export new keys with kadmin's \"ktadd -e aes256-cts-hmac-sha1-96:normal\"", path)
	}
	if len(k.keys) == 0 {
		return nil, fmt.Errorf("keytab %s has no AES key for principal %q: use one of %q", path,
			principal, slices.Sorted(maps.Keys(available)))
	}
	if defaultRealm == "" {
		names := slices.Sorted(maps.Keys(realms))
		if len(names) > 1 {
			return nil, fmt.Errorf("keytab %s has keys of the realms %q: set the default realm or the service principal", path, names)
		}
		k.defaultRealm = names[0]
	}
	return k, nil
}

func readKeytab(path string) ([]keytab.Entry, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read keytab: %w", err)
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxKeytab+1))
	if err != nil {
		return nil, fmt.Errorf("read keytab: %w", err)
	}
	if len(b) > maxKeytab {
		return nil, fmt.Errorf("keytab %s is larger than %d bytes", path, maxKeytab)
	}
	var table keytab.Keytab
	if guard(func() error { return table.Unmarshal(b) }) != nil {
		return nil, fmt.Errorf("keytab %s: %w: check the file with \"klist -k\"", path,
			errMalformed)
	}
	return table.Entries, nil
}

// decrypt fills in t.DecryptedEncPart. If the keytab lacks the ticket's key version, decrypt tries
// the newest key, because keytabs from Active Directory often have incorrect version numbers.
func (k *keyring) decrypt(t *messages.Ticket) error {
	service := strings.Join(t.SName.NameString, "/") + "@" + t.Realm
	if len(k.keys[service]) == 0 {
		return fmt.Errorf("the ticket is for %.256q, which is not a principal of this server",
			service)
	}
	if !isAES(t.EncPart.EType) {
		return fmt.Errorf("the ticket has encryption type %d: enable AES for %q at the KDC",
			t.EncPart.EType, service)
	}
	newest := true
	for _, e := range k.keys[service] {
		if e.Key.KeyType != t.EncPart.EType {
			continue
		}
		if (newest || e.KVNO == uint32(t.EncPart.KVNO)) && t.Decrypt(e.Key) == nil {
			return nil
		}
		newest = false
	}
	return fmt.Errorf("no key in the keytab decrypts the ticket for %q (key version %d, encryption type %d): install the service's current keytab", service, t.EncPart.KVNO,
		t.EncPart.EType)
}
