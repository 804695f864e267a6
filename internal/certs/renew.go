package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// ErrCAExpired indicates that a folder cannot issue certificates, because its CA has expired and
// only that CA's issuer can renew it.
var ErrCAExpired = errors.New("the intermediate CA has expired")

// Renew reissues all certificates that are not revoked, with their existing keys and the given
// lifetime, and returns them. It keeps their chains, and the other CAs in their CA files. If the
// folder's CA would expire earlier, see [Folder.Add].
func (f *Folder) Renew(lifetime time.Duration) (renewed []*x509.Certificate, err error) {
	if err := f.prepareCA(lifetime); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(f.Dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		name := e.Name()
		if CheckName(name) != nil || e.Type().IsRegular() {
			continue
		}
		old, err := f.read(name)
		if errors.Is(err, fs.ErrNotExist) {
			continue // not a holder's directory
		}
		if err != nil {
			return renewed, err
		}
		if f.revoked.contains(old, f.CA.Cert) {
			continue
		}
		c, err := f.renewHolder(name, old, lifetime)
		if err != nil {
			return renewed, err
		}
		renewed = append(renewed, c)
	}
	return renewed, nil
}

// renewHolder replaces old, the certificate of the named member or agent, and updates its CA file.
func (f *Folder) renewHolder(
	name string, old *x509.Certificate, lifetime time.Duration,
) (*x509.Certificate, error) {
	c, err := f.issuer().Certify(HolderOf(old), old.PublicKey, lifetime)
	if err != nil {
		return nil, err
	}

	var chain bundle
	if old.CheckSignatureFrom(f.CA.Cert) == nil { // another CA's chain does not apply to c
		file, err := readPEM(f.CertFile(name))
		if err != nil {
			return nil, err
		}
		isOld := func(x bundled) bool { return x.Equal(old) }
		chain = encodeAll(slices.DeleteFunc(bundle(file).certificates(), isOld)).withNewer(f.CA.Cert)
	}

	// Write the CA file first, so that c is trusted even if the second write fails.
	if err := f.updateCAFile(filepath.Join(f.Dir, name, CAName), c, chain); err != nil {
		return nil, err
	}
	return c, f.disk.replaceFile(f.CertFile(name), append(encode("CERTIFICATE", c.Raw), chain...))
}

// updateCAFile adds the revocations to a holder's CA file, and the folder's CA unless the file
// already trusts c through its chain.
func (f *Folder) updateCAFile(path string, c *x509.Certificate, chain bundle) error {
	file, err := readPEM(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if _, err := ParseRevocations(file); err != nil {
		file = encodeAll(bundle(file).certificates()) // no process would load the rest
	}

	cas := bundle(file).withNewer(f.CA.Cert)
	_, err = c.Verify(x509.VerifyOptions{
		Roots: cas.pool(), Intermediates: chain.pool(),
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny},
	})
	isOwn := func(x bundled) bool { return x.Equal(f.CA.Cert) }
	if err != nil && !slices.ContainsFunc(cas.certificates(), isOwn) {
		cas = append(encode("CERTIFICATE", f.CA.Cert.Raw), cas...)
	}
	return f.disk.replaceFile(path, f.revoked.appendTo(cas))
}

// prepareCA extends a self-signed CA so that it outlives a certificate of the given lifetime. Its
// key and subject do not change, so peers with the previous CA file trust new certificates. It
// never changes an intermediate CA.
func (f *Folder) prepareCA(lifetime time.Duration) error {
	now, expiry, path := time.Now(), f.CA.Cert.NotAfter, f.CertFile(caFolder)
	switch {
	case f.CA.Intermediate() && now.After(expiry):
		return fmt.Errorf("%w: %s was valid until %s: renew it with its issuer, and replace that file",
			ErrCAExpired, path, expiry.Format(time.DateOnly))
	case f.CA.Intermediate(), !now.Add(lifetime).After(expiry):
		return nil
	}

	file, err := readPEM(path)
	if err != nil {
		return err
	}
	ca, err := f.CA.Renew(caLifetime(lifetime))
	if err != nil {
		return err
	}
	// The file is world-readable, so copy only its certificates.
	all := encodeAll(bundle(file).certificates()).withNewer(ca.Cert)
	if err := f.disk.replaceFile(path, all); err != nil {
		return err
	}
	f.CA = ca
	return nil
}
