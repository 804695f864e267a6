package kerberos

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/crypto"
	"github.com/oiweiwei/gokrb5.fork/v9/gssapi"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/chksumtype"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/iana/keyusage"
	"github.com/oiweiwei/gokrb5.fork/v9/keytab"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/strata-coord/strata/zkcompat"
)

const (
	realm   = "EXAMPLE.COM"
	service = "zookeeper/one"
	aes256  = etypeID.AES256_CTS_HMAC_SHA1_96
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serviceKey returns a keytab entry whose key depends only on the arguments.
func serviceKey(name string, version uint32, etype int32) keytab.Entry {
	size := 16
	if etype == aes256 {
		size = 32
	}
	key := sha256.Sum256(fmt.Append(nil, name, version, etype))
	name, otherRealm, _ := strings.Cut(name, "@")
	components := strings.Split(name, "/")
	return keytab.Entry{
		Principal: keytab.Principal{
			NumComponents: int16(len(components)), Components: components,
			Realm: cmp.Or(otherRealm, realm),
		},
		Timestamp: time.Unix(1, 0), KVNO: version,
		Key: types.EncryptionKey{KeyType: etype, KeyValue: key[:size]},
	}
}

func writeKeytab(t testing.TB, path string, entries ...keytab.Entry) string {
	t.Helper()
	b, err := (&keytab.Keytab{Version: 2, Entries: entries}).Marshal()
	check(t, err)
	check(t, os.WriteFile(path, b, 0o600))
	return path
}

func newKeytab(t testing.TB, entries ...keytab.Entry) string {
	t.Helper()
	return writeKeytab(t, filepath.Join(t.TempDir(), "keytab"), entries...)
}

// load returns an acceptor for c. The default keytab has version 1 of the service's key.
func load(t testing.TB, c Config) zkcompat.GSSAPI {
	t.Helper()
	if c.Keytab == "" {
		c.Keytab = newKeytab(t, serviceKey(service, 1, aes256))
	}
	a, err := c.Load(nil)
	check(t, err)
	return a
}

// login simulates the KDC and the client for one authentication attempt.
type login struct {
	service    keytab.Entry
	client     []string
	start, end time.Time
	mutual     bool
	choice     string                     // the payload of the final token
	editAuth   func(*types.Authenticator) // may be nil
	editFinal  func([]byte) []byte        // may be nil

	auth       types.Authenticator // set by request
	sessionKey types.EncryptionKey // set by request
}

func newLogin() *login {
	return &login{
		service: serviceKey(service, 1, aes256), client: []string{"hbase", "host1"},
		start: time.Now(), end: time.Now().Add(time.Hour), choice: "\x01\x00\x00\x00",
	}
}

// request returns the client's first token.
func (l *login) request(t testing.TB) []byte {
	t.Helper()
	name, s := types.PrincipalName{NameType: 1, NameString: l.client}, l.service
	ticket, key, err := messages.NewTicket(name, realm,
		types.PrincipalName{NameType: 2, NameString: s.Principal.Components}, s.Principal.Realm,
		types.NewKrbFlags(), &keytab.Keytab{Entries: []keytab.Entry{s}}, s.Key.KeyType,
		int(s.KVNO), l.start.UTC(), l.start.UTC(), l.end.UTC(), l.end.UTC())
	check(t, err)
	l.auth, err = types.NewAuthenticator(realm, name)
	check(t, err)
	l.auth.Cksum = types.Checksum{CksumType: chksumtype.GSSAPI, Checksum: make([]byte, 24)}
	if l.mutual {
		l.auth.Cksum.Checksum[20] = 2
	}
	check(t, l.auth.GenerateSeqNumberAndSubKey(s.Key.KeyType, len(s.Key.KeyValue)))
	if l.editAuth != nil {
		l.editAuth(&l.auth)
	}
	l.sessionKey = key
	q, err := messages.NewAPReq(ticket, key, l.auth)
	check(t, err)
	message, err := q.Marshal()
	check(t, err)
	token, err := frame(headerAPReq, message)
	check(t, err)
	return token
}

// run performs the whole exchange, verifies the server's tokens and returns the identity.
func (l *login) run(t testing.TB, e zkcompat.SASLExchange) (string, error) {
	t.Helper()
	reply, user, err := e.Step(l.request(t))
	if err != nil {
		return "", err
	}
	key, flags := l.auth.SubKey, byte(0)
	if key.KeyType == 0 {
		key = l.sessionKey
	}
	if l.mutual {
		message, err := unframe(headerAPRep, reply)
		check(t, err)
		var rep messages.APRep
		check(t, rep.Unmarshal(message))
		check(t, rep.DecryptEncPart(l.sessionKey))
		part := rep.DecryptedEncPart
		if part.CTime.Unix() != l.auth.CTime.Unix() || part.Cusec != l.auth.Cusec || user != "" {
			t.Fatalf("AP-REP %+v and user %q for the authenticator %+v", part, user, l.auth)
		}
		key, flags = part.Subkey, wrapAcceptorSubkey
		reply, user, err = e.Step([]byte{})
		check(t, err)
	}
	var offer gssapi.WrapToken
	check(t, offer.Unmarshal(reply, true))
	_, err = offer.Verify(key, keyusage.GSSAPI_ACCEPTOR_SEAL)
	check(t, err)
	if !bytes.Equal(offer.Payload, []byte{1, 0, 0, 0}) || user != "" {
		t.Fatalf("offer %x and user %q", offer.Payload, user)
	}
	etype, err := crypto.GetEtype(key.KeyType)
	check(t, err)
	final := gssapi.WrapToken{
		Flags: flags, EC: uint16(etype.GetHMACBitLength() / 8),
		SndSeqNum: uint64(l.auth.SeqNumber), Payload: []byte(l.choice),
	}
	check(t, final.SetCheckSum(key, keyusage.GSSAPI_INITIATOR_SEAL))
	token, err := final.Marshal()
	check(t, err)
	if l.editFinal != nil {
		token = l.editFinal(token)
	}
	if reply, user, err = e.Step(token); reply != nil {
		t.Fatalf("the final reply is %x, but Java clients wait for a null token", reply)
	}
	return user, err
}
