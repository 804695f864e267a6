package kerberos

import (
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

const (
	// maxToken is the maximum size of a token in bytes. It is also the limit of Active Directory.
	maxToken = 64 << 10
	// noSecurityLayer is the only SASL security layer that ZooKeeper's protocol can use.
	noSecurityLayer = 1
)

// stage identifies the token that an exchange expects next.
type stage int

const (
	awaitingRequest stage = iota // the AP-REQ
	awaitingAck                  // the empty token that acknowledges the AP-REP
	awaitingChoice               // the security layer and authorization ID
	finished                     // none: the exchange has succeeded or failed
)

// exchange is the server's state for one authentication attempt (RFC 4752, section 3.2).
type exchange struct {
	acceptor *acceptor
	stage    stage
	client   client
	context  securityContext
}

// Step implements [zkcompat.SASLExchange].
func (e *exchange) Step(token []byte) (reply []byte, user string, err error) {
	current := e.stage
	e.stage = finished // unless this step succeeds and selects another stage
	err = guard(func() (err error) {
		switch {
		case current == finished:
			err = errors.New("the Kerberos authentication exchange has already finished")
		case len(token) > maxToken:
			err = fmt.Errorf("the client's Kerberos token is larger than %d bytes", maxToken)
		case current == awaitingRequest:
			reply, err = e.accept(token)
		case current == awaitingAck && len(token) > 0:
			err = errors.New("the client did not accept the server's Kerberos reply (AP-REP)")
		case current == awaitingAck:
			reply, err = e.offerLayers()
		default:
			user, err = e.authorize(token)
		}
		return err
	})
	if err != nil {
		e.stage = finished
		return nil, "", fmt.Errorf("%w: %w", ErrRefused, err)
	}
	return reply, user, nil
}

// accept verifies the client's first token and establishes the security context.
func (e *exchange) accept(token []byte) ([]byte, error) {
	message, err := unframe(headerAPReq, token)
	if err != nil {
		return nil, err
	}
	var q messages.APReq
	if q.Unmarshal(message) != nil {
		return nil, errMalformed
	}
	if e.client, err = e.acceptor.verify(&q); err != nil {
		return nil, err
	}
	// Without an AP-REP, both directions start at the client's sequence number.
	seq := uint32(q.Authenticator.SeqNumber)
	e.context = securityContext{key: q.Ticket.DecryptedEncPart.Key, sendSeq: seq, recvSeq: seq}
	if q.Authenticator.SubKey.KeyType != 0 {
		e.context.key = q.Authenticator.SubKey
	}
	if e.client.mutual {
		return e.authenticateServer(&q)
	}
	return e.offerLayers()
}

// authenticateServer returns the AP-REP, which proves that the server could decrypt the ticket. It
// selects a new key, so that a recorded exchange is useless even at another process.
func (e *exchange) authenticateServer(q *messages.APReq) ([]byte, error) {
	key := types.EncryptionKey{
		KeyType: e.context.key.KeyType, KeyValue: make([]byte, len(e.context.key.KeyValue)),
	}
	if _, err := rand.Read(key.KeyValue); err != nil {
		return nil, err
	}
	// Never use sequence number zero: the Kerberos library would omit the field, which some clients
	// require.
	e.context.key, e.context.flags, e.context.sendSeq = key, wrapAcceptorSubkey, 1
	rep, err := messages.NewAPRep(q.Ticket.DecryptedEncPart.Key, messages.EncAPRepPart{
		CTime: q.Authenticator.CTime.UTC(), Cusec: q.Authenticator.Cusec,
		Subkey: key, SequenceNumber: int64(e.context.sendSeq),
	})
	if err != nil {
		return nil, err
	}
	message, err := rep.Marshal()
	if err != nil {
		return nil, err
	}
	e.stage = awaitingAck
	return frame(headerAPRep, message)
}

// offerLayers returns the token that lists the security layers and a maximum message size of zero.
func (e *exchange) offerLayers() ([]byte, error) {
	e.stage = awaitingChoice
	return e.context.wrap([]byte{noSecurityLayer, 0, 0, 0})
}

// authorize verifies the client's final token and returns its identity.
func (e *exchange) authorize(token []byte) (string, error) {
	choice, err := e.context.unwrap(token)
	if err != nil {
		return "", err
	}
	if len(choice) < 4 || choice[0] != noSecurityLayer {
		return "", errors.New("the client requires a SASL security layer: use qop \"auth\" and TLS")
	}
	if id := string(choice[4:]); id != "" && id != e.client.principal && id != e.client.identity {
		return "", fmt.Errorf("principal %q may not use the authorization ID %.256q",
			e.client.principal, id)
	}
	return e.client.identity, nil
}
