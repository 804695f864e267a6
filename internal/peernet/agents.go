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
)

// Streams of [Agents] are for programs that are not members. They are plain where members have
// neither keys nor certificates, else inside TLS. Numbers are bytes:
//
//	dialer    'A'; or, without a certificate, 'T', length 2, token
//	listener  length 2, text: why it is refused; nothing: it is accepted
const maxRefusal = 1 << 10

// Refusal is what a member answers to an agent that it does not accept.
type Refusal struct{ Text string }

func (r *Refusal) Error() string { return r.Text }

var (
	// errAgent: an agent came to a Port that can't find out who it is.
	errAgent = errors.New("agent connection rejected")
	// ErrNoTLS: the member that was dialled has no certificates.
	ErrNoTLS = errors.New("the member has no TLS certificates: configure them, and keep TLS " +
		"optional until all members have theirs")
	// ErrNoHandshake: the member that was dialled says nothing about TLS.
	ErrNoHandshake = errors.New("the member closed the connection during the TLS handshake: it " +
		"is shutting down, or runs a release without TLS")
)

// A Port without certificates answers a TLS handshake with this alert.
const unrecognizedName tls.AlertError = 112

var noCertificates = []byte{0x15, 3, 3, 0, 2, 2, byte(unrecognizedName)}

const (
	lacksCertificates = "this member has no certificates, which it needs for TLS with agents: " +
		`make them with "strata ca", and restart the members with them`
	wantsCertificate = "this member accepts agents only over TLS: connect with a certificate " +
		"from the cluster's CA, or with a token"
	wantsProof   = "this member requires authentication: present a certificate or a token"
	unknownToken = "this member does not recognize the agent's token"
)

// DialAgent opens a stream of [Agents], for a program that is not a member. own has what the agent
// shows, and the cluster's CA; nil is for members without keys and certificates. Who is dialled
// must be a member, at whatever address. Errors: *Refusal; ErrCertificate; the network's.
func DialAgent(ctx context.Context, n Network, addr string, own *certs.Source) (net.Conn, error) {
	return NewDialer(n, Options{Certificates: own}).Dial(ctx, Agents, addr)
}

// agentHello is what an agent says first, inside TLS.
func agentHello(own *certs.Source) []byte {
	_, token := own.Client()
	if token == "" {
		return []byte{byte(Agents)}
	}
	hello := binary.BigEndian.AppendUint16([]byte{byte(agentToken)}, uint16(len(token)))
	return append(hello, token...)
}

// tokened is the accepted stream of an agent that has shown a token.
type tokened struct {
	secured

	name string
}

// AgentOf tells who has opened an accepted stream of [Agents]: the subject, as ACLs of the scheme
// x509 have it, that is in its certificate, or would be in one of the name that its token stands
// for. anybody: the stream is plain, so nobody can tell.
func AgentOf(c net.Conn) (subject string, anybody bool, err error) {
	if t, ok := c.(tokened); ok {
		return "CN=" + t.name, false, nil
	}
	if !insideTLS(c) {
		return "", true, nil
	}
	cert := PeerCertificate(c)
	if cert == nil {
		return "", false, fmt.Errorf("%w: the peer presented no certificate", ErrCertificate)
	}
	if subject, err = certs.Subject(cert.RawSubject); err == nil && subject == "" {
		err = errors.New("the subject is empty")
	}
	if err != nil {
		return "", false, fmt.Errorf("the subject of the certificate from %v: %w", c.RemoteAddr(), err)
	}
	return subject, false, nil
}

// admitAgent decides about an agent's stream by its first byte, and by what was shown.
func (p *Port) admitAgent(stream net.Conn, first Protocol) (net.Conn, error) {
	inside, certified := insideTLS(stream), p.opts.Certificates != nil
	// Without a key, and as long as TLS is optional, members believe everybody.
	anybody := len(p.opts.Keys) == 0 && (!certified || p.opts.Mixed) && first != agentToken
	var why string
	switch {
	case !inside && anybody:
		return stream, nil
	case !inside && !certified:
		why = lacksCertificates
	case !inside:
		why = wantsCertificate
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
		why = unknownToken
	case PeerCertificate(stream) == nil:
		why = wantsProof
	default:
		return stream, nil
	}
	refuse(stream, answer(why))
	return nil, fmt.Errorf("%w: %s", errAgent, why)
}

// monitorToken closes s once token no longer authenticates the agent name.
func (p *Port) monitorToken(s secured, token, name string) tokened {
	p.monitor.Add(s.NetConn(), func() error {
		if current, ok := p.opts.AgentByToken(token); !ok || current != name {
			return fmt.Errorf("the token of agent %q is revoked", name)
		}
		return nil
	})
	return tokened{s, name}
}

func readToken(r io.Reader) (string, error) {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return "", err
	}
	n := binary.BigEndian.Uint16(size[:])
	if n > certs.MaxToken {
		return "", fmt.Errorf("%w: token is too long (%d bytes)", ErrFrame, n)
	}
	token := make([]byte, n)
	_, err := io.ReadFull(r, token)
	return string(token), err
}

// accepted reads the listener's answer. Errors: *Refusal; the stream's.
func accepted(r io.Reader) error {
	var size [2]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return certs.Explain(err)
	}
	n := binary.BigEndian.Uint16(size[:])
	if n == 0 {
		return nil
	}
	if n > maxRefusal {
		return fmt.Errorf("%w: response is too long (%d bytes)", ErrFrame, n)
	}
	text := make([]byte, n)
	if _, err := io.ReadFull(r, text); err != nil {
		return err
	}
	if string(text) == ErrNoWayUp.Error() { // which passes: it is no refusal
		return ErrNoWayUp
	}
	return &Refusal{string(text)}
}

// answer is the listener's; an empty text accepts.
func answer(text string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...)
}

// refuse ends a stream with an answer, and waits until the dialer has seen it: closed with
// something unread, the connection would lose it.
func refuse(c net.Conn, answer []byte) {
	if _, err := c.Write(answer); err != nil {
		return
	}
	if half, ok := c.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, c, 64<<10) // or until the deadline
	}
}

// secure begins TLS as the dialer, with whoever has a certificate for host; empty: with a member.
// Errors: ErrNoTLS; ErrNoWayUp; ErrNoHandshake; ErrCertificate; the stream's.
func secure(c net.Conn, own *certs.Source, host string) (net.Conn, error) {
	if err := own.Expired(); err != nil {
		return nil, err
	}
	config, _ := own.Client()
	if host != "" {
		config.ServerName = host
	}
	t := secured{Conn: tls.Client(c, config)}
	err := t.Handshake()
	var alert *net.OpError
	switch {
	case err == nil:
		return t, nil
	case errors.As(err, &alert) && alert.Err.Error() == unrecognizedName.Error():
		return nil, ErrNoTLS
	case errors.As(err, &alert) && alert.Err.Error() == certificateUnobtainable.Error():
		return nil, ErrNoWayUp
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return nil, fmt.Errorf("%w: %w", ErrNoHandshake, err)
	}
	return nil, certs.Explain(err)
}
