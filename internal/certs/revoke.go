package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// revokedName is the file in the CA's directory that lists all revocations.
const revokedName = "revoked.pem"

// Verify checks a connection against the current revocations. See [Revocations.Verify].
func (s *Source) Verify(state tls.ConnectionState) error { return s.get().Revoked.Verify(state) }

// Revoke revokes every certificate that has been issued for a name, and rewrites the CA file of
// every member and agent in the folder. It is idempotent, so it can be repeated after a failure.
func (f *Folder) Revoke(name string) (*x509.Certificate, error) {
	if err := CheckName(name); err != nil {
		return nil, err
	}
	c, err := f.read(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: check the name; if its directory was removed, issue the name again and then revoke it", err)
	} else if err != nil {
		return nil, err
	}
	if err := f.revoked.revokeName(c); err != nil {
		return nil, err
	}
	if err := f.disk.replaceFile(f.revokedFile(), f.revoked.appendTo(nil)); err != nil {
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
	file, err := readPEM(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if _, err := ParseRevocations(file); err != nil {
		return fmt.Errorf("%w: %s: %w", ErrFile, path, err)
	}
	return f.disk.replaceFile(path, f.revoked.appendTo(file))
}

func (f *Folder) revokedFile() string { return filepath.Join(f.Dir, caFolder, revokedName) }

// loadRevocations reads the CA's list of revocations. It adds those that were appended to the CA
// files of members, such as a CRL, so that a renewal cannot undo them.
func (f *Folder) loadRevocations() error {
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		return err
	}
	paths := []string{f.revokedFile()}
	for _, e := range entries {
		if c, err := f.read(e.Name()); err == nil && IsMember(c) {
			paths = append(paths, filepath.Join(f.Dir, e.Name(), CAName))
		}
	}
	var all []byte
	for _, path := range paths {
		file, err := readPEM(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		found, err := ParseRevocations(file)
		if err != nil {
			return fmt.Errorf("%w: %s: %w", ErrFile, path, err)
		}
		all = found.appendTo(all)
	}
	f.revoked, err = ParseRevocations(all)
	return err
}

// issuer returns the CA, set up so that a certificate is valid even if its name was revoked within
// the same second, and does not outlive the CA.
func (f *Folder) issuer() *Authority {
	return &Authority{
		Cert: f.CA.Cert, Key: f.CA.Key,
		minNotBefore: f.revoked.earliestValid(), maxNotAfter: f.CA.Cert.NotAfter,
	}
}

// caFile returns the content of the CA file for a member or agent: the CA certificate and the
// revocations.
func (f *Folder) caFile() []byte { return f.revoked.appendTo(encode("CERTIFICATE", f.CA.Cert.Raw)) }
