package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// TLS names the files by which an agent and the members know each other; "strata ca" makes them.
// They are followed: changed ones count for new connections, within a second. The zero value stands
// for no TLS.
type TLS struct {
	// Cert is the agent's certificate, and Key its private key, in PEM form. Its subject is the
	// agent's identity in ACLs, of the scheme x509.
	Cert, Key string
	// Token is a file with a token that the members know, in place of Cert and Key.
	Token string
	// CA signs the certificates of all members, in PEM form. A relay also enforces the revocations
	// in this file ("strata ca --revoke").
	CA string
}

var (
	// ErrRefused: all members refuse the agent, for what it has shown. Waiting does not help.
	ErrRefused = errors.New("the members refuse this agent")
	// ErrCertificateFile: a file of Config.TLS can't be read, is open to other users, or has what
	// members would not believe.
	ErrCertificateFile = certs.ErrFile
)

// open reads the files; nil: there are none. Errors: tiers.ErrBadArguments, ErrCertificateFile.
func (t *TLS) open(log *slog.Logger) (*certs.Source, error) {
	pair := t.Cert != "" && t.Key != ""
	switch {
	case *t == TLS{}:
		return nil, nil
	case t.CA == "", pair == (t.Token != ""), !pair && t.Cert+t.Key != "":
		return nil, fmt.Errorf("agent: Config.TLS: %w: want CA, and either Cert with Key or Token",
			tiers.ErrBadArguments)
	}
	files := certs.Files{Cert: t.Cert, Key: t.Key, CA: t.CA, Token: t.Token}
	source, err := certs.Follow(files, false, log)
	if err != nil {
		return nil, fmt.Errorf("agent: Config.TLS: %w", err)
	}
	return source, nil
}

// memberDialer dials members and records those that refuse the agent. It is safe for concurrent
// use.
type memberDialer struct {
	network      peernet.Network
	own          *certs.Source // nil without TLS
	log          *slog.Logger
	members      map[string]struct{} // Config.Members
	onAllRefused context.CancelFunc  // called when all of members refuse the agent

	mu       sync.Mutex       // guards the fields below
	refusals map[string]error // the latest refusal by address
	accepted string           // the identity that a member last accepted
	warned   time.Time
}

// warnEvery is how often refusals are logged.
const warnEvery = time.Minute

func (d *memberDialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	who := d.own.Identity()
	c, err := peernet.DialAgent(ctx, d.network, addr, d.own)
	refusal := (*peernet.Refusal)(nil)
	refused := errors.As(err, &refusal) || errors.Is(err, peernet.ErrCertificate)
	d.mu.Lock()
	defer d.mu.Unlock()
	if !refused {
		delete(d.refusals, addr)
		if err == nil {
			d.accepted = who
		}
		return c, err
	}
	if _, first := d.members[addr]; first {
		d.refusals[addr] = err
	}
	if len(d.refusals) == len(d.members) {
		d.onAllRefused()
	}
	if now := time.Now(); now.Sub(d.warned) > warnEvery {
		d.warned = now
		d.log.Warn("a member refuses this agent", "err", err)
	}
	return c, err
}

// dialRelay returns the function that dials a relay's own feed. It returns nil for an agent with a
// token, which relays must not see.
func (d *memberDialer) dialRelay(t *TLS) func(context.Context, string) (net.Conn, error) {
	if t.Token != "" {
		return nil
	}
	return func(ctx context.Context, addr string) (net.Conn, error) {
		return peernet.DialRelay(ctx, d.network, addr, d.own)
	}
}

// identity returns the identity under which members know the agent, or will once it connects.
func (d *memberDialer) identity() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return cmp.Or(d.accepted, d.own.Identity())
}

// refused returns ErrRefused with a reason if all members refuse the agent, and otherwise nil.
func (d *memberDialer) refused() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.refusals) < len(d.members) {
		return nil
	}
	for _, err := range d.refusals {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return nil
}
