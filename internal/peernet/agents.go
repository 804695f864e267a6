package peernet

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/sys/errno"
	"github.com/strata-coord/strata/internal/turns"
)

// maxRefusal is the maximum length in bytes of the reason in a rejection of an agent.
//
// Agents connect with the [Agents] protocol. The stream is plaintext if the members have neither a
// cluster key nor certificates, and uses TLS otherwise. It starts as follows, with sizes in bytes:
//
//	dialer    'A'; or, without a certificate, 'T', length (2), token
//	listener  length (2), reason for the rejection; an empty reason accepts the agent
const maxRefusal = 1 << 10

// Refusal is the error that a member or relay sends to an agent whose connection it rejects.
type Refusal struct{ Text string }

func (r *Refusal) Error() string { return r.Text }

var (
	// errAgent indicates that a Port could not authenticate an agent.
	errAgent = errors.New("agent connection rejected")
	// ErrAnonymous is the reason for a refusal under Options.RefusesAnonymous.
	ErrAnonymous = errors.New(`this member enforces authentication, and refuses anonymous agents and commands: run a command on its host as root or as the member's user, with its --bind address in --members, or create certificates with "strata ca" for the member and its agents`)
	// ErrNoTLS indicates that the dialed member has no TLS certificates.
	ErrNoTLS = errors.New("the member has no TLS certificates: configure them, and keep TLS optional until all members have theirs")
	// ErrNoHandshake indicates that the dialed member closed the connection instead of responding
	// to the TLS handshake.
	ErrNoHandshake = errors.New("the member closed the connection during the TLS handshake: it is shutting down, or runs a release without TLS")
)

// unrecognizedName is the TLS alert with which a Port that has no certificates responds to a TLS
// handshake.
const unrecognizedName tls.AlertError = 112

var noCertificates = []byte{0x15, 3, 3, 0, 2, 2, byte(unrecognizedName)}

const (
	msgNoCertificates = "this member has no certificates, which it needs for TLS with agents: " +
		`make them with "strata ca", and restart the members with them`
	wantsCertificate = "this member accepts agents only over TLS: connect with a certificate from the cluster's CA, or with a token"
	msgNeedsAuth     = "this member requires authentication: present a certificate or a token"
	unknownToken     = "this member does not recognize the agent's token"
)

// DialAgent opens an [Agents] stream to the member at addr. own holds the agent's credentials and
// the cluster's CA; it is nil if the members have neither a cluster key nor certificates. With TLS,
// the peer must present a member certificate, but its host name is not checked. DialAgent returns a
// *Refusal, ErrCertificate or a network error.
func DialAgent(ctx context.Context, n Network, addr string, own *certs.Source) (net.Conn, error) {
	if local, ok := n.(localAdminNetwork); ok && own == nil {
		if c, err := local.dialWithToken(ctx, addr); err == nil {
			return c, nil
		}
	}
	return NewDialer(n, Options{Certificates: own}).Dial(ctx, Agents, addr)
}

// agentHello returns the first bytes that an agent sends inside TLS: the protocol, or its token.
func agentHello(own *certs.Source) []byte {
	_, token := own.Client()
	if token == "" {
		return []byte{byte(Agents)}
	}
	return append([]byte{byte(agentToken)}, encodeText(token)...)
}

// tokenConn is an accepted stream from an agent that authenticated with a token.
type tokenConn struct {
	secured

	name string
}

// AgentOf returns the identity of the agent on an accepted [Agents] stream, as a subject for the
// ACL scheme x509. That is the subject of its certificate, or "CN=NAME" for a token. The boolean
// result is true if the stream is plaintext, so that the agent is unauthenticated.
func AgentOf(c net.Conn) (subject string, anybody bool, err error) {
	if t, ok := c.(tokenConn); ok {
		return "CN=" + t.name, false, nil
	}
	if !insideTLS(c) {
		return "", true, nil
	}
	cert := PeerCertificate(c)
	if cert == nil {
		return "", false, fmt.Errorf("%w: the peer presented no certificate", ErrCertificate)
	}
	if subject, err = certs.AgentSubject(cert); err != nil {
		return "", false, fmt.Errorf("identify the agent at %v: %w", c.RemoteAddr(), err)
	}
	return subject, false, nil
}

// admitAgent authenticates an agent's stream, whose first byte has been read. If authentication
// fails, it sends the reason to the agent and returns an error.
func (p *Port) admitAgent(stream net.Conn, first Protocol) (net.Conn, error) {
	inside, certified := insideTLS(stream), p.opts.Certificates != nil
	// Accept agents without credentials if the cluster has no cluster key and does not require TLS,
	// because it then trusts every peer.
	keyless := len(p.opts.Keys) == 0
	anybody := !inside && keyless && (!certified || p.opts.Mixed) && first != agentToken
	var reason string
	switch {
	case anybody && p.opts.RefusesAnonymous != nil && p.opts.RefusesAnonymous():
		reason = ErrAnonymous.Error()
	case anybody:
		return stream, nil
	case !inside && !certified:
		reason = msgNoCertificates
	case !inside:
		reason = wantsCertificate
	case first == agentToken:
		token, err := readToken(stream)
		if err != nil {
			return nil, err
		}
		if p.opts.AgentByToken != nil {
			if name, ok := p.opts.AgentByToken(token); ok {
				return p.monitorToken(stream.(secured), token, name), nil
			}
		}
		reason = unknownToken
	case PeerCertificate(stream) == nil:
		reason = msgNeedsAuth
	default:
		_, err := certs.AgentSubject(PeerCertificate(stream))
		if err == nil {
			return stream, nil
		}
		reason = err.Error()
	}
	refuse(stream, encodeText(reason))
	return nil, fmt.Errorf("%w: %s", errAgent, reason)
}

// monitorToken closes the stream s once its token no longer maps to the given agent name.
func (p *Port) monitorToken(s secured, token, name string) tokenConn {
	p.monitor.Add(s.NetConn(), func() error {
		if current, ok := p.opts.AgentByToken(token); !ok || current != name {
			return fmt.Errorf("the token of agent %q is revoked", name)
		}
		return nil
	})
	return tokenConn{s, name}
}

// readSized reads a message that is prefixed with its length in two bytes, and nothing beyond it. If
// that length exceeds limit, it returns ErrFrame with the text tooLong, which has a verb for it.
func readSized(r io.Reader, limit int, tooLong string) ([]byte, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return nil, err
	}
	n := int(binary.BigEndian.Uint16(size[:]))
	if n > limit {
		return nil, fmt.Errorf("%w: %s", ErrFrame, fmt.Sprintf(tooLong, n))
	}
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	return b, err
}

func readToken(r io.Reader) (string, error) {
	token, err := readSized(r, certs.MaxToken, "the agent's token is too long (%d bytes)")
	return string(token), err
}

// readAcceptance reads the listener's response to an agent. It returns a *Refusal if the agent was
// rejected.
func readAcceptance(r io.Reader) error {
	text, err := readText(r)
	if err != nil || text == "" {
		return err
	}
	// Unlike other rejections, a relay's lack of a connection to the cluster is temporary. All
	// releases recognize that case by this text.
	if text == ErrNoWayUp.Error() {
		return ErrNoWayUp
	}
	return &Refusal{text}
}

// readText reads a handshake response of at most maxRefusal bytes.
func readText(r io.Reader) (string, error) {
	text, err := readSized(r, maxRefusal, "the member's handshake response is too long (%d bytes)")
	return string(text), certs.Explain(err)
}

// encodeText encodes a text in an agent's handshake. An empty response accepts the agent.
func encodeText(text string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...)
}

// refuse sends a rejection and waits for the dialer to close the stream. Closing a connection with
// unread input would reset it, and the dialer could miss the rejection.
func refuse(c net.Conn, answer []byte) {
	if _, err := c.Write(answer); err != nil {
		return
	}
	if half, ok := c.(halfCloser); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c, 64<<10) // also ends at the connection's deadline
	}
}

// secure performs the client side of a TLS handshake. The peer's certificate must be valid for host
// or, if host is empty, be a member certificate. secure returns ErrNoTLS, ErrNoWayUp,
// ErrNoHandshake, ErrCertificate or an I/O error.
func secure(c net.Conn, own *certs.Source, host string, priority bool) (net.Conn, error) {
	if err := own.Expired(); err != nil {
		return nil, err
	}
	config, _ := own.Client()
	if host != "" {
		config.ServerName = host
	}
	if priority {
		config.NextProtos = []string{turns.PriorityProtocol}
	}
	t := secured{Conn: tls.Client(c, config), own: own}
	if len(config.Certificates) > 0 {
		t.presented = &config.Certificates[0]
	}
	err := t.Handshake()
	var alert *net.OpError
	switch {
	case err == nil:
		return t, nil
	case errors.As(err, &alert) && alert.Err.Error() == unrecognizedName.Error():
		return nil, ErrNoTLS
	case errors.As(err, &alert) && alert.Err.Error() == certificateUnobtainable.Error():
		return nil, ErrNoWayUp
	case errors.Is(err, io.EOF), errno.Is(err, syscall.ECONNRESET, syscall.EPIPE):
		return nil, fmt.Errorf("%w: %w", ErrNoHandshake, err)
	}
	return nil, certs.Explain(err)
}
