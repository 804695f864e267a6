package certs

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"
	"unicode"
)

// Folder is a directory that holds a CA, and one subdirectory per certificate with all the files
// that its machine needs:
//
//	ca/cert.pem    ca/key.pem                  ca/strata.key  ca/revoked.pem
//	NAME/cert.pem  NAME/key.pem  NAME/ca.pem   NAME/strata.key (members only)
//
// All writes are atomic and synced. The private keys of holders are never read again, so they may
// be deleted once they have been copied to their hosts.
type Folder struct {
	Dir string
	CA  *Authority
	// ClusterKey is the contents of the cluster key file to give to members. If it is empty, no key
	// file is written.
	ClusterKey []byte

	revoked Revocations
	disk    durable
}

const (
	// CertName, KeyName and CAName are the files in the directory of each member or agent. A
	// member's directory also contains ClusterKeyName.
	CertName, KeyName, CAName = "cert.pem", "key.pem", "ca.pem"
	ClusterKeyName            = "strata.key"

	// caFolder is the CA's subdirectory, so no member or agent may have this name.
	caFolder = "ca"
	// minCALifetime is the shortest validity of a CA certificate.
	minCALifetime = 20 * Year
)

// caLifetime returns how long a CA must be valid to sign certificates of the given lifetime. It
// adds a margin, because they are issued after the CA.
func caLifetime(lifetime time.Duration) time.Duration { return max(minCALifetime, lifetime+Year) }

// Year is 365 days.
const Year = 365 * 24 * time.Hour

// ErrExists indicates that a certificate with the requested name already exists, but does not match
// the request.
var ErrExists = errors.New("already present")

// NewFolder creates a CA in dir that outlives certificates with the given lifetime.
func NewFolder(dir string, lifetime time.Duration, clusterKey []byte) (*Folder, error) {
	ca, err := NewAuthority("Strata CA", caLifetime(lifetime))
	if err != nil {
		return nil, err
	}
	f := &Folder{Dir: dir, CA: ca, ClusterKey: clusterKey}
	return f, f.write(caFolder, ca.Cert, ca.Key)
}

// OpenFolder loads the CA in dir. It returns fs.ErrNotExist if there is none, and ErrFile if its
// files are invalid.
func OpenFolder(dir string) (*Folder, error) {
	f := &Folder{Dir: dir}
	cert, err := readPEM(f.CertFile(caFolder))
	if err != nil {
		return nil, err
	}
	keyFile := filepath.Join(dir, caFolder, KeyName)
	key, err := readPrivate(keyFile)
	if err != nil {
		return nil, err
	}
	pair, err := findKeyPair(cert, key)
	if errors.Is(err, ErrEncryptedKey) {
		return nil, fmt.Errorf("%w: %s: %w", ErrFile, keyFile, err)
	} else if err != nil {
		return nil, fmt.Errorf("%w: %s and %s are not a matching CA certificate and key: %w",
			ErrFile,
			f.CertFile(caFolder), keyFile, err)
	}
	signer, ok := pair.PrivateKey.(crypto.Signer)
	if !ok || !pair.Leaf.IsCA {
		return nil, fmt.Errorf("%w: %s is not a CA certificate", ErrFile, f.CertFile(caFolder))
	}
	f.CA = &Authority{Cert: pair.Leaf, Key: signer}
	f.ClusterKey, err = os.ReadFile(filepath.Join(dir, caFolder, ClusterKeyName))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return f, f.loadRevocations()
}

// findKeyPair is like KeyPair, but the key's certificate may be anywhere in the bundle. Of several,
// it selects the one that expires last.
func findKeyPair(file bundle, key []byte) (tls.Certificate, error) {
	best, err := KeyPair(file, key)
	for _, c := range file.certificates() {
		pair, mismatch := KeyPair(file[c.start:c.end], key)
		if mismatch == nil && (err != nil || c.NotAfter.After(best.Leaf.NotAfter)) {
			best, err = pair, nil
		}
	}
	return best, err
}

// CertFile returns the path of the certificate of the named member or agent.
func (f *Folder) CertFile(name string) string { return filepath.Join(f.Dir, name, CertName) }

// CheckName returns an error if a member or agent cannot be issued a certificate under the given
// name.
func CheckName(name string) error {
	plain := func(r rune) bool {
		return unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("-_.@", r)
	}
	if name == "" || strings.EqualFold(name, caFolder) || name[0] == '.' ||
		strings.ContainsFunc(name, func(r rune) bool { return !plain(r) }) {
		return fmt.Errorf("invalid certificate name %q: use letters, digits and -_.@, with no leading dot, and not the reserved name %q", name, caFolder)
	}
	// Windows reserves the names of devices, such as NUL, and drops a final dot.
	if runtime.GOOS == "windows" && (!filepath.IsLocal(name) || strings.HasSuffix(name, ".")) {
		return fmt.Errorf("invalid certificate name %q: Windows does not allow a directory with this name: choose another", name)
	}
	return nil
}

// Add issues a certificate for h, unless one exists. It returns ErrExists if the existing
// certificate does not match h or is unusable.
//
// No certificate outlives the CA. Add first extends a self-signed CA, if necessary. With an
// intermediate CA, it shortens the lifetime instead, or returns ErrCAExpired.
func (f *Folder) Add(h Holder, lifetime time.Duration) (c *x509.Certificate, made bool, err error) {
	if err := CheckName(h.Name); err != nil {
		return nil, false, err
	}
	switch c, err := f.read(h.Name); {
	case err == nil && f.ignoresCase(h.Name, HolderOf(c).Name):
		return nil, false, fmt.Errorf("%s is %w, for %v, and this file system ignores case: choose another name",
			filepath.Join(f.Dir, h.Name), ErrExists, HolderOf(c))
	case err == nil && f.revoked.contains(c, f.CA.Cert):
		return nil, false, fmt.Errorf("%s is %w, but revoked: remove it to issue a new certificate",
			filepath.Join(f.Dir, h.Name), ErrExists)
	case err == nil && c.CheckSignatureFrom(f.CA.Cert) != nil:
		return nil, false, fmt.Errorf("%s is %w, but signed by another CA: remove it to issue a new certificate", filepath.Join(f.Dir, h.Name), ErrExists)
	case err == nil:
		was := HolderOf(c)
		slices.Sort(was.Hosts)
		hosts := slices.Sorted(slices.Values(h.Hosts))
		if was.Member != h.Member || !slices.Equal(was.Hosts, hosts) {
			return nil, false, fmt.Errorf("%s is %w, for %v: remove it to issue a new certificate",
				filepath.Join(f.Dir, h.Name), ErrExists, was)
		}
		return c, false, nil
	case !errors.Is(err, fs.ErrNotExist):
		return nil, false, err
	}
	if err := f.prepareCA(lifetime); err != nil {
		return nil, false, err
	}
	pair, err := f.issuer().Issue(h, lifetime)
	if err != nil {
		return nil, false, err
	}
	return pair.Leaf, true, f.write(h.Name, pair.Leaf, pair.PrivateKey)
}

// ignoresCase reports whether two names differ only in case and lead to the same subdirectory, as
// they do by default on macOS and Windows. They are still different identities.
func (f *Folder) ignoresCase(name, other string) bool {
	if name == other || !strings.EqualFold(name, other) {
		return false
	}
	a, errA := os.Stat(filepath.Join(f.Dir, name))
	b, errB := os.Stat(filepath.Join(f.Dir, other))
	return errA == nil && errB == nil && os.SameFile(a, b)
}

// read loads the certificate of the named member or agent.
func (f *Folder) read(name string) (*x509.Certificate, error) {
	b, err := readPEM(f.CertFile(name))
	if err != nil {
		return nil, err
	}
	block, _ := pem.Decode(b)
	if block == nil {
		return nil, fmt.Errorf("%w: %s contains no PEM certificate", ErrFile, f.CertFile(name))
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrFile, f.CertFile(name), err)
	}
	return c, nil
}

// write atomically creates the named subdirectory with its certificate, key and related files.
func (f *Folder) write(name string, c *x509.Certificate, key crypto.PrivateKey) error {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	if err := f.disk.makeDir(f.Dir); err != nil {
		return err
	}
	scratch, err := os.MkdirTemp(f.Dir, ".new-") // created with mode 0700
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(scratch) }() // does nothing after a successful rename
	files := map[string][]byte{
		CertName: encode("CERTIFICATE", c.Raw), KeyName: encode("PRIVATE KEY", der),
	}
	if name != caFolder {
		files[CAName] = f.caFile()
	}
	if len(f.ClusterKey) > 0 && (name == caFolder || IsMember(c)) {
		files[ClusterKeyName] = f.ClusterKey
	}
	for _, file := range slices.Sorted(maps.Keys(files)) {
		mode := os.FileMode(0o644)
		if file == KeyName || file == ClusterKeyName {
			mode = 0o600
		}
		if err := f.disk.stageFile(filepath.Join(scratch, file), files[file], mode); err != nil {
			return err
		}
	}
	if err := f.disk.SyncDir(scratch); err != nil {
		return err
	}
	// The rename fails if the destination already has files, so no certificate is overwritten.
	return f.disk.Rename(scratch, filepath.Join(f.Dir, name))
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func (h Holder) String() string {
	role := "agent "
	if h.Member {
		role = "member "
	}
	if len(h.Hosts) == 0 {
		return role + h.Name
	}
	return role + h.Name + " at " + strings.Join(h.Hosts, ", ")
}
