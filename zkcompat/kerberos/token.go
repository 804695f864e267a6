package kerberos

import (
	"bytes"
	"encoding/asn1"
	"errors"
	"slices"

	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/types"
)

// The headers of context tokens: the OID of Kerberos 5 and a token ID (RFC 4121, section 4.1).
const (
	mechanismOID = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
	headerAPReq  = mechanismOID + "\x01\x00"
	headerAPRep  = mechanismOID + "\x02\x00"
)

// The flags of wrap tokens (RFC 4121, section 4.2.2).
const (
	wrapSentByAcceptor = 1 << iota
	wrapSealed
	wrapAcceptorSubkey
)

// frame returns a context token (RFC 2743, section 3.1).
func frame(header string, message []byte) ([]byte, error) {
	return asn1.Marshal(asn1.RawValue{
		Class: asn1.ClassApplication, IsCompound: true, Bytes: append([]byte(header), message...),
	})
}

// unframe returns the Kerberos message in a context token.
func unframe(header string, token []byte) ([]byte, error) {
	var outer asn1.RawValue
	rest, err := asn1.Unmarshal(token, &outer)
	if err != nil || len(rest) > 0 || outer.Class != asn1.ClassApplication || outer.Tag != 0 {
		return nil, errMalformed
	}
	message, ok := bytes.CutPrefix(outer.Bytes, []byte(header))
	if !ok {
		return nil, errors.New("the token is not a Kerberos 5 request; SPNEGO is not supported")
	}
	return message, nil
}

// securityContext signs and verifies the one wrap token that each side sends.
type securityContext struct {
	key              types.EncryptionKey
	flags            byte // wrapAcceptorSubkey or 0
	sendSeq, recvSeq uint32
}

// wrap returns a token that contains the signed payload.
func (c *securityContext) wrap(payload []byte) ([]byte, error) {
	etype, err := crypto.GetEtype(c.key.KeyType)
	if err != nil {
		return nil, err
	}
	t := gssapi.WrapToken{
		Flags: c.flags | wrapSentByAcceptor, EC: uint16(etype.GetHMACBitLength() / 8),
		SndSeqNum: uint64(c.sendSeq), Payload: payload,
	}
	if err := t.SetCheckSum(c.key, keyusage.GSSAPI_ACCEPTOR_SEAL); err != nil {
		return nil, err
	}
	return t.Marshal()
}

// unwrap verifies the client's token and returns its payload.
func (c *securityContext) unwrap(token []byte) ([]byte, error) {
	var t gssapi.WrapToken
	if t.Unmarshal(token, false) != nil {
		return nil, errMalformed
	}
	// The sender may rotate the data after the header, and the library does not undo that.
	if data := token[gssapi.HdrLen:]; len(data) > 0 {
		n := int(t.RRC) % len(data)
		if t.Unmarshal(slices.Concat(token[:gssapi.HdrLen], data[n:], data[:n]), false) != nil {
			return nil, errMalformed
		}
	}
	if t.Flags&(wrapSealed|wrapAcceptorSubkey) != c.flags || uint32(t.SndSeqNum) != c.recvSeq {
		return nil, errors.New("the client's final GSSAPI token has wrong flags or is out of sequence")
	}
	// The library's error contains the correct checksum, so it must not be logged.
	if ok, err := t.Verify(c.key, keyusage.GSSAPI_INITIATOR_SEAL); !ok || err != nil {
		return nil, errors.New("the client's final GSSAPI token has a wrong checksum")
	}
	return t.Payload, nil
}
