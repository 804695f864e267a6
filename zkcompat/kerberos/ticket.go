package kerberos

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/chksumtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/flags"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
)

// The layout of an authenticator's GSSAPI checksum (RFC 4121, section 4.1.1).
const (
	checksumFlagsOffset = 20
	checksumMinLength   = 24
	checksumFlagMutual  = 2
)

// client is the result of a verified AP-REQ.
type client struct {
	principal string
	identity  string // the ID in the ACL scheme sasl
	mutual    bool   // the client requires an AP-REP
}

// verify decrypts q in place and validates it (RFC 4120, section 3.2.3). Like ZooKeeper, it ignores
// the addresses and authorization data in the ticket.
func (a *acceptor) verify(q *messages.APReq) (client, error) {
	keys := a.keys.Get()
	if err := keys.decrypt(&q.Ticket); err != nil {
		return client{}, err
	}
	ticket, auth := &q.Ticket.DecryptedEncPart, &q.Authenticator
	if !isAES(ticket.Key.KeyType) {
		return client{}, weakKeyError(ticket.Key.KeyType)
	}
	if q.DecryptAuthenticator(ticket.Key) != nil {
		return client{}, errors.New("the Kerberos ticket's session key does not decrypt the authenticator")
	}

	if auth.CRealm != ticket.CRealm || !auth.CName.Equal(ticket.CName) {
		return client{}, errors.New("the Kerberos authenticator and ticket name different clients")
	}
	name, err := newPrincipal(ticket.CName.NameString, ticket.CRealm)
	if err != nil {
		return client{}, err
	}
	c := client{principal: name.String(), identity: a.names.identity(name, keys.defaultRealm)}

	// The replay cache comes last, so that a refused login uses none of its capacity.
	now, sent := time.Now(), auth.CTime.Add(time.Duration(auth.Cusec)*time.Microsecond)
	switch {
	case ticket.Flags.At(flags.Invalid) != 0 || ticket.StartTime.Sub(now) > a.maxSkew:
		err = errors.New("the Kerberos ticket is not valid yet")
	case now.Sub(ticket.EndTime) > a.maxSkew:
		err = fmt.Errorf("the Kerberos ticket expired at %s", ticket.EndTime.Format(time.RFC3339))
	case now.Sub(sent).Abs() > a.maxSkew:
		err = fmt.Errorf("the clock skew of %v exceeds %v: synchronize the clocks",
			now.Sub(sent).Abs().Round(time.Second), a.maxSkew)
	case auth.Cksum.CksumType != chksumtype.GSSAPI || len(auth.Cksum.Checksum) < checksumMinLength:
		err = errors.New("the Kerberos authenticator has no GSSAPI checksum")
	case auth.SubKey.KeyType != 0 && !isAES(auth.SubKey.KeyType):
		err = weakKeyError(auth.SubKey.KeyType)
	case c.identity == "":
		err = errors.New("the auth_to_local rules yield an empty name")
	default:
		err = a.replays.add(c.principal, q.EncryptedAuthenticator.Cipher, now, sent.Add(a.maxSkew))
	}
	if err != nil {
		return client{}, fmt.Errorf("principal %q: %w", c.principal, err)
	}

	requested := binary.LittleEndian.Uint32(auth.Cksum.Checksum[checksumFlagsOffset:])
	c.mutual = requested&checksumFlagMutual != 0
	return c, nil
}

func weakKeyError(etype int32) error {
	return fmt.Errorf("the session key has encryption type %d: enable AES in the client's krb5.conf and at the KDC", etype)
}
