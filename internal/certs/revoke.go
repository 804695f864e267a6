package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

const (
	// revokedBlock is the PEM type of a revoked key in a CA file.
	revokedBlock = "REVOKED PUBLIC KEY"
	// revokedName is the file in the CA's directory that lists all revoked keys.
	revokedName = "revoked.pem"
)

// Revocations is a set of revoked public keys, as DER-encoded SubjectPublicKeyInfo. Renewal keeps
// the key, so revoking by serial number would leave earlier certificates valid.
type Revocations map[string]bool

// ParseRevocations returns the revoked keys in a PEM file, ignoring other blocks.
func ParseRevocations(file []byte) (Revocations, error) {
	revoked := make(Revocations)
	// Fail on a malformed block. pem.Decode skips those, which would silently drop a revocation.
	remaining := bytes.Count(file, []byte("BEGIN "+revokedBlock))
	for block, rest := pem.Decode(file); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != revokedBlock {
			continue
		}
		if _, err := x509.ParsePKIXPublicKey(block.Bytes); err != nil {
			return nil, fmt.Errorf("invalid %s block: %w", revokedBlock, err)
		}
		revoked[string(block.Bytes)] = true
		remaining--
	}
	if remaining != 0 {
		return nil, fmt.Errorf("invalid %s block: truncated or not base64", revokedBlock)
	}
	return revoked, nil
}

func (r Revocations) contains(c *x509.Certificate) bool {
	return r[string(c.RawSubjectPublicKeyInfo)]
}

// Verify returns ErrRefused if a key in the peer's certificate chain is revoked.
func (r Revocations) Verify(state tls.ConnectionState) error {
	for _, chain := range state.VerifiedChains {
		if i := slices.IndexFunc(chain, r.contains); i >= 0 {
			return fmt.Errorf("%w: the certificate of %q is revoked", ErrRefused, chain[i].Subject)
		}
	}
	return nil
}

func (r Revocations) encode() (file []byte) {
	for _, key := range slices.Sorted(maps.Keys(r)) {
		file = append(file, encode(revokedBlock, []byte(key))...)
	}
	return file
}

// Verify checks a connection against the current revocations. See [Revocations.Verify].
func (s *Source) Verify(state tls.ConnectionState) error { return s.get().Revoked.Verify(state) }

// Revoke revokes the key of the named certificate, and rewrites the CA file of every member and
// agent in the folder. It is idempotent, so it can be repeated after a failure.
func (f *Folder) Revoke(name string) (*x509.Certificate, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	c, err := f.read(name)
	if err != nil {
		return nil, err
	}
	f.revoked[string(c.RawSubjectPublicKeyInfo)] = true
	if err := f.disk.replaceFile(f.revokedFile(), f.revoked.encode()); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		if e.Type().IsRegular() {
			continue
		}
		if err := f.appendRevocations(filepath.Join(f.Dir, e.Name(), CAName)); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// appendRevocations adds missing revocations to a CA file, if it exists. It preserves the rest,
// which may include a second CA during a rotation.
func (f *Folder) appendRevocations(path string) error {
	file, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	present, err := ParseRevocations(file)
	if err != nil {
		return fmt.Errorf("%w: %s: %w", ErrFile, path, err)
	}
	missing := maps.Clone(f.revoked)
	maps.DeleteFunc(missing, func(key string, _ bool) bool { return present[key] })
	file = slices.Concat(bytes.TrimSpace(file), []byte("\n"), missing.encode())
	return f.disk.replaceFile(path, file)
}

func (f *Folder) revokedFile() string { return filepath.Join(f.Dir, caFolder, revokedName) }

func (f *Folder) loadRevocations() error {
	file, err := os.ReadFile(f.revokedFile())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if f.revoked, err = ParseRevocations(file); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrFile, f.revokedFile(), err)
	}
	return nil
}

// caFile returns the content of the CA file for a member or agent: the CA certificate and the
// revoked keys.
func (f *Folder) caFile() []byte {
	return append(encode("CERTIFICATE", f.CA.Cert.Raw), f.revoked.encode()...)
}
