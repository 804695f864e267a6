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

	"golang.org/x/time/rate"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// TLS names the files with which an agent and the members authenticate each other. "strata ca"
// creates them. The files are reloaded when they change, and apply to new connections within a
// second. The zero value disables TLS.
type TLS struct {
	// Cert and Key are the paths of the agent's PEM-encoded certificate and private key. The
	// certificate's subject is the agent's identity in ACLs, in the x509 scheme.
	Cert, Key string
	// Token is the path of a file with a token that the members accept. It is an alternative to
	// Cert and Key.
	Token string
	// CA is the path of the PEM-encoded certificate authority that signs the members' certificates.
	// A relay also enforces the revocations in this file ("strata ca --revoke").
	CA string
}

var (
	// ErrRefused means that all configured members rejected the agent's credentials. Retrying with
	// the same credentials does not help.
	ErrRefused = errors.New("all members rejected this agent's credentials")
	// ErrCertificateFile means that a file in Config.TLS is unreadable, is accessible to other
	// users, or contains credentials that members would not accept.
	ErrCertificateFile = certs.ErrFile
)

// open loads the TLS files and watches them for changes. It returns nil if TLS is disabled, and
// fails with tiers.ErrBadArguments or ErrCertificateFile.
func (t *TLS) open(role certs.Role, log *slog.Logger) (*certs.Source, error) {
	pair := t.Cert != "" && t.Key != ""
	switch {
	case *t == TLS{}:
		return nil, nil
	case t.CA == "", pair == (t.Token != ""), !pair && t.Cert+t.Key != "":
		return nil, fmt.Errorf("agent: Config.TLS: %w: want CA, and either Cert with Key or Token",
			tiers.ErrBadArguments)
	}
	files := certs.Files{Cert: t.Cert, Key: t.Key, CA: t.CA, Token: t.Token}
	source, err := certs.Follow(files, role, log)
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
	onAllRefused context.CancelFunc  // called when every configured member has rejected the agent
	warning      rate.Sometimes

	mu       sync.Mutex       // guards the fields below
	refusals map[string]error // the latest refusal by address
	accepted string           // the identity that a member last accepted
}

// warnEvery is the minimum interval between warnings that a member has rejected the agent.
const warnEvery = time.Minute

func (d *memberDialer) dial(ctx context.Context, addr string) (net.Conn, error) {
	who := d.own.Identity()
	c, err := peernet.DialAgent(ctx, d.network, addr, d.own)
	_, isRefusal := errors.AsType[*peernet.Refusal](err)
	refused := isRefusal || errors.Is(err, peernet.ErrCertificate)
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
	d.warning.Do(func() { d.log.Warn("a member rejected this agent's credentials", "err", err) })
	return c, err
}

// dialRelay returns the function that opens the separate connection on which a relay serves change
// feeds. It returns nil for an agent that authenticates with a token, because a relay must not see
// the token.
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
