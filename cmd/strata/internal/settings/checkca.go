package settings

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// CheckCA is the CA file of a health check, which is reloaded when it changes. It must be loaded
// before the check runs. A nil *CheckCA stands for the system's roots.
type CheckCA struct {
	name string
	file *reload.Value[*tls.Config] // nil until it is loaded
}

// Load reads the file. log receives the results of later reloads.
func (c *CheckCA) Load(log *slog.Logger) (err error) {
	if c == nil {
		return nil
	}
	var guard certs.RevocationGuard
	var intact *x509.CertPool // from the last version of the file that had no fault
	c.file, err = reload.New([]string{c.name}, func() (*tls.Config, error) {
		pem, err := os.ReadFile(c.name)
		if err != nil {
			return nil, err
		}
		roots, revoked, err := certs.ParseCA(pem)
		if err != nil {
			return nil, err
		}
		// A half-written file can lack the CA of healthy instances. Unlike the CAs of peers and
		// clients, these grant no access, so the previous ones can stay.
		if err = guard.Apply(&revoked); err == nil {
			intact = roots
		}
		return &tls.Config{
			MinVersion: tls.VersionTLS12, RootCAs: intact, VerifyConnection: revoked.Verify,
		}, err
	}, log)
	if err != nil {
		return fmt.Errorf("--check-ca %s: %w", c.name, err)
	}
	return nil
}

// tlsConfig returns a new configuration that trusts the current content of the file.
func (c *CheckCA) tlsConfig() *tls.Config {
	if c == nil {
		return &tls.Config{MinVersion: tls.VersionTLS12}
	}
	return c.file.Get().Clone()
}

// CheckCAs holds loaded CA files by their names.
type CheckCAs map[string]*CheckCA

// Add adds c, which is loaded or nil.
func (all CheckCAs) Add(c *CheckCA) {
	if c != nil {
		all[c.name] = c
	}
}

// Load loads the CA files of the entries, and adds them. An entry shares a file that is already
// loaded, so a fault in that file does not keep an edit of the entries from taking effect.
func (all CheckCAs) Load(entries Services, log *slog.Logger) error {
	var errs confparse.Errors
	for i := range entries {
		ca := entries[i].CA
		if ca == nil || ca.file != nil { // settings from a pipe are loaded again at SIGHUP
			continue
		}
		if loaded := all[ca.name]; loaded != nil {
			ca.file = loaded.file
		} else if err := ca.Load(log); err != nil {
			errs.Add(entries[i].locate(err))
		} else {
			all.Add(ca)
		}
	}
	return errs.Err()
}

// Reload reads the files now. After an error, a file's previous content stays in use.
func (all CheckCAs) Reload() error { return all.each((*reload.Value[*tls.Config]).Reload) }

// ReloadErr returns an error while files have changed but cannot be loaded.
func (all CheckCAs) ReloadErr() error { return all.each((*reload.Value[*tls.Config]).ReloadErr) }

// each calls f for each file, in the order of their names, and returns all errors.
func (all CheckCAs) each(f func(*reload.Value[*tls.Config]) error) error {
	var errs confparse.Errors
	for _, name := range slices.Sorted(maps.Keys(all)) {
		errs.Add(f(all[name].file))
	}
	return errs.Err()
}
