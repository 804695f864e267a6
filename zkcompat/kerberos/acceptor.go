package kerberos

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/internal/sys/reload"
	"github.com/strata-coord/strata/zkcompat"
)

// DefaultMaxSkew is the default of [Config.MaxSkew].
const DefaultMaxSkew = 5 * time.Minute

// ErrRefused is wrapped by every error of an authentication attempt.
var ErrRefused = errors.New("refused Kerberos authentication")

// Config configures Kerberos authentication. Only Keytab is required.
type Config struct {
	// Keytab is the file that holds the service's keys, at most 1 MiB. It may contain several
	// principals and key versions, and is reloaded within a second of a change.
	Keytab string
	// Principal accepts only tickets for this service principal, such as
	// "zookeeper/host@EXAMPLE.COM". The realm is optional. If Principal is empty, tickets for any
	// principal in the keytab are accepted.
	Principal string
	// Realm is the realm to which the DEFAULT rule applies; ZooKeeper uses default_realm from
	// krb5.conf. It defaults to the realm of the service's keys, which must then be unique.
	Realm string
	// AuthToLocal holds the rules that map a principal to a short name, in the syntax of
	// zookeeper.security.auth_to_local. The default is "DEFAULT".
	AuthToLocal string
	// A client's identity is SHORTNAME/HOST@REALM. RemoveHost and RemoveRealm omit those parts,
	// like kerberos.removeHostFromPrincipal and kerberos.removeRealmFromPrincipal. If no rule
	// yields a short name, the identity is the complete principal.
	RemoveHost, RemoveRealm bool
	// MaxSkew is the greatest accepted difference between this host's clock and those of clients
	// and the KDC, from one second to one hour. Zero selects [DefaultMaxSkew].
	MaxSkew time.Duration
}

// Load validates c, reads the keytab and returns an acceptor. The acceptor has its own replay
// cache, so share it among the listeners of a process. It starts no goroutines. log receives
// records about keytab reloads, and may be nil.
func (c Config) Load(log *slog.Logger) (zkcompat.GSSAPI, error) {
	c.MaxSkew = cmp.Or(c.MaxSkew, DefaultMaxSkew)
	if c.MaxSkew < time.Second || c.MaxSkew > time.Hour {
		return nil, fmt.Errorf("kerberos: maximum clock skew %v: want 1s to 1h", c.MaxSkew)
	}
	rules, err := parseRules(cmp.Or(c.AuthToLocal, "DEFAULT"))
	if err != nil {
		return nil, fmt.Errorf("kerberos: %w", err)
	}
	keys, err := reload.New([]string{c.Keytab},
		func() (*keyring, error) { return readKeyring(c.Keytab, c.Principal, c.Realm) },
		cmp.Or(log, slog.New(slog.DiscardHandler)))
	if err != nil {
		return nil, fmt.Errorf("kerberos: %w", err)
	}
	return &acceptor{
		keys: keys, maxSkew: c.MaxSkew,
		names:   nameMapper{rules: rules, removeHost: c.RemoveHost, removeRealm: c.RemoveRealm},
		replays: newReplayCache(maxReplayEntries, maxReplayEntriesPerClient),
	}, nil
}

// acceptor holds the state that all exchanges share. It is safe for concurrent use.
type acceptor struct {
	keys    *reload.Value[*keyring]
	maxSkew time.Duration
	names   nameMapper
	replays *replayCache
}

// Begin implements [zkcompat.GSSAPI].
func (a *acceptor) Begin() zkcompat.SASLExchange { return &exchange{acceptor: a} }

// Reload implements [zkcompat.GSSAPI].
func (a *acceptor) Reload() error { return a.keys.Reload() }

var _ reload.Reporter = (*acceptor)(nil)

// ReloadErr implements reload.Reporter.
func (a *acceptor) ReloadErr() error { return a.keys.ReloadErr() }

// errMalformed replaces the Kerberos library's panics. It also replaces the library's parse errors,
// which may quote keys.
var errMalformed = errors.New("malformed Kerberos data")

// guard calls f, which passes untrusted data to the Kerberos library. The library indexes that data
// without checking its length, so guard converts a panic to errMalformed.
func guard(f func() error) (err error) {
	defer func() {
		if recover() != nil {
			err = errMalformed
		}
	}()
	return f()
}
