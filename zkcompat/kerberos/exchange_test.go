package kerberos

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oiweiwei/gokrb5.fork/v9/iana/etypeID"
	"github.com/oiweiwei/gokrb5.fork/v9/messages"
	"github.com/oiweiwei/gokrb5.fork/v9/types"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/zkcompat"
)

const hbase = "hbase/host1@" + realm

// expect runs l and requires an error that contains want, or success if want is empty.
func expect(t *testing.T, a zkcompat.GSSAPI, l *login, want string) {
	t.Helper()
	e := a.Begin()
	user, err := l.run(t, e)
	switch {
	case want == "" && (err != nil || user != hbase):
		t.Errorf("login = user %q, error %v; want %q", user, err, hbase)
	case want != "" &&
		(user != "" || !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), want)):
		t.Errorf("user %q, error %v, want %q", user, err, want)
	}
	if _, _, err := e.Step(newLogin().request(t)); !errors.Is(err, ErrRefused) {
		t.Errorf("Step after the exchange ended = %v, want ErrRefused", err)
	}
}

// The e2e tests cover AES-256 with SHA-384, for which the library cannot simulate a KDC.
func TestLoginSucceedsWithAESEncryptionTypes(t *testing.T) {
	for _, etype := range []int32{etypeID.AES128_CTS_HMAC_SHA1_96, aes256,
		etypeID.AES128_CTS_HMAC_SHA256_128} {
		key := serviceKey(service, 1, etype)
		a := load(t, Config{Keytab: newKeytab(t, key)})
		for _, mutual := range []bool{false, true} {
			l := newLogin()
			l.service, l.mutual = key, mutual
			expect(t, a, l, "")
		}
	}
}

func TestExchangeValidatesTicketAuthenticatorAndFinalToken(t *testing.T) {
	type auth = types.Authenticator
	skewed := func(d time.Duration) func(*login) {
		return func(l *login) { l.editAuth = func(a *auth) { a.CTime = a.CTime.Add(d) } }
	}
	edited := func(f func(*auth)) func(*login) { return func(l *login) { l.editAuth = f } }
	final := func(f func([]byte) []byte) func(*login) { return func(l *login) { l.editFinal = f } }
	for name, c := range map[string]struct {
		edit func(*login)
		want string
	}{
		"no subkey":     {edited(func(a *auth) { a.SubKey = types.EncryptionKey{} }), ""},
		"own authzid":   {func(l *login) { l.choice += hbase }, ""},
		"other authzid": {func(l *login) { l.choice += "super" }, "authorization ID"},
		"privacy":       {func(l *login) { l.choice = "\x04\x00\x10\x00" }, "security layer"},
		"short choice":  {func(l *login) { l.choice = "\x01" }, "security layer"},
		"small skew":    {skewed(-DefaultMaxSkew), ""},
		"slow clock":    {skewed(-DefaultMaxSkew - time.Second), "clock skew"},
		"fast clock":    {skewed(DefaultMaxSkew + time.Second), "clock skew"},
		"expired":       {func(l *login) { l.end = l.start.Add(-6 * time.Minute) }, "expired"},
		"postdated":     {func(l *login) { l.start = l.end }, "not valid yet"},
		"wrong key":     {func(l *login) { l.service.Key.KeyValue[0]++ }, "no key in the keytab"},
		"other service": {func(l *login) { l.service = serviceKey("HTTP/one", 1, aes256) },
			"not a principal of this server"},
		"RC4 ticket": {func(l *login) { l.service = serviceKey(service, 1, etypeID.RC4_HMAC) },
			"enable AES"},
		"RC4 subkey":   {edited(func(a *auth) { a.SubKey.KeyType = etypeID.RC4_HMAC }), "AES"},
		"other realm":  {edited(func(a *auth) { a.CRealm = "example.com" }), "different clients"},
		"other client": {edited(func(a *auth) { a.CName.NameString = []string{"x"} }), "different"},
		"no checksum":  {edited(func(a *auth) { a.Cksum.Checksum = []byte{1} }), "GSSAPI checksum"},
		"slash":        {func(l *login) { l.client = []string{"hbase/host1"} }, "unsupported"},
		"three parts":  {func(l *login) { l.client = []string{"a", "b", "c"} }, "unsupported"},
		"corrupt":      {final(func(b []byte) []byte { b[17]++; return b }), "wrong checksum"},
		"sequence":     {final(func(b []byte) []byte { b[15]++; return b }), "out of sequence"},
		"rotated": {final(func(b []byte) []byte {
			b[7] = 12
			return slices.Concat(b[:16], b[len(b)-12:], b[16:len(b)-12])
		}), ""},
		"oversized": {final(func([]byte) []byte { return make([]byte, maxToken+1) }), "larger"},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				a := load(t, Config{})
				for _, mutual := range []bool{false, true} {
					l := newLogin()
					l.mutual = mutual
					c.edit(l)
					expect(t, a, l, c.want)
				}
			})
		})
	}
}

func TestRotatedKeytabIsReloaded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		v1, v2 := serviceKey(service, 1, aes256), serviceKey(service, 2, aes256)
		alias := serviceKey("zookeeper/alias", 300, aes256)
		path := newKeytab(t, v1, alias)
		a := load(t, Config{Keytab: path})
		old, rotated, aliased := newLogin(), newLogin(), newLogin()
		rotated.service, aliased.service = v2, alias
		expect(t, a, aliased, "")
		expect(t, a, rotated, "key version 2")
		expect(t, load(t, Config{Keytab: path, Principal: service}), aliased, "not a principal")

		writeKeytab(t, path, v1, alias, v2)
		time.Sleep(time.Second)
		expect(t, a, rotated, "")
		expect(t, a, old, "")

		check(t, os.WriteFile(path, []byte("garbage"), 0o600))
		if a.Reload() == nil {
			t.Error("a corrupt keytab was loaded")
		}
		expect(t, a, old, "")

		v2.KVNO = 9 // as in a keytab from Active Directory
		writeKeytab(t, path, v2)
		check(t, a.Reload())
		expect(t, a, rotated, "")
		expect(t, a, old, "key version 1")
	})
}

func TestLoadRejectsInvalidConfigWithoutLeakingKeys(t *testing.T) {
	key := serviceKey(service, 1, aes256)
	good, truncated := newKeytab(t, key), newKeytab(t, key)
	twoRealms := newKeytab(t, key, serviceKey("a@B", 1, aes256))
	check(t, os.Truncate(truncated, 70))
	for want, c := range map[string]Config{
		syscall.ENOENT.Error():            {Keytab: good + ".missing"},
		`check the file with "klist -k"`:  {Keytab: truncated},
		"has no AES keys":                 {Keytab: newKeytab(t, serviceKey(service, 1, 23))},
		`one of ["zookeeper/one@EXAMPLE.`: {Keytab: good, Principal: "zookeeper/_HOST"},
		"set the default realm":           {Keytab: twoRealms},
		"want 1s to 1h":                   {Keytab: good, MaxSkew: -time.Second},
		"invalid auth_to_local rule":      {Keytab: good, AuthToLocal: "default"},
	} {
		_, err := c.Load(nil)
		if err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), string(key.Key.KeyValue[:4])) {
			t.Errorf("error %v, want %q and no key", err, want)
		}
	}
}

func TestReplayIsRefusedWhileTheAuthenticatorIsValid(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, l := load(t, Config{}), newLogin()
		l.editAuth = func(a *types.Authenticator) { a.CTime = a.CTime.Add(DefaultMaxSkew) }
		token := l.request(t)
		_, _, err := a.Begin().Step(token)
		check(t, err)
		for range 3 {
			if _, _, err := a.Begin().Step(token); !errors.Is(err, errReplay) {
				t.Errorf("replay at %v = %v, want errReplay", time.Now(), err)
			}
			time.Sleep(DefaultMaxSkew)
		}
		if _, _, err := a.Begin().Step(token); !errors.Is(err, ErrRefused) {
			t.Errorf("replay after the expiry = %v, want ErrRefused", err)
		}
	})
}

func TestReplayCacheFailsClosed(t *testing.T) {
	c := newReplayCache(3, 2)
	add := func(client, authenticator string, now int64) error {
		return c.add(client, []byte(authenticator), time.Unix(now, 0), time.Unix(now+10, 0))
	}
	for i, step := range []struct {
		client, authenticator string
		now                   int64
		want                  error
	}{
		{"a", "1", 0, nil}, {"a", "2", 0, nil}, {"a", "3", 0, errReplayFull},
		{"b", "4", 0, nil}, {"c", "5", 10, errReplayFull}, {"a", "1", 10, errReplay},
		{"a", "6", 11, nil},
	} {
		if err := add(step.client, step.authenticator, step.now); !errors.Is(err, step.want) {
			t.Errorf("step %d: %v, want %v", i, err, step.want)
		}
	}
	if len(c.seen) != 1 || len(c.perClient) != 1 || len(c.queue) != 1 {
		t.Errorf("expired entries remain: %+v", c)
	}
	if add("a", "1", 0) == nil {
		t.Error("a replay succeeded after the clock was set back")
	}
}

// Well-formed requests with short fields make the Kerberos library panic.
func TestShortCiphertextsAreRefused(t *testing.T) {
	a := load(t, Config{})
	message, err := unframe(headerAPReq, newLogin().request(t))
	check(t, err)
	for n := range 64 {
		var q messages.APReq
		check(t, q.Unmarshal(message))
		if n%2 == 0 {
			q.Ticket.EncPart.Cipher = q.Ticket.EncPart.Cipher[:n/2]
		} else {
			q.EncryptedAuthenticator.Cipher = q.EncryptedAuthenticator.Cipher[:n/2]
		}
		short, err := q.Marshal()
		check(t, err)
		token, err := frame(headerAPReq, short)
		check(t, err)
		if _, _, err := a.Begin().Step(token); !errors.Is(err, ErrRefused) {
			t.Errorf("case %d: Step() = %v, want ErrRefused", n, err)
		}
	}
}

// FuzzTokens checks that mutated and arbitrary tokens neither panic nor authenticate, at any stage.
func FuzzTokens(f *testing.F) {
	f.Add(uint64(1), []byte{})
	f.Add(uint64(2), []byte("\x60\x0d"+headerAPReq))
	f.Add(uint64(3), []byte("\x05\x04\x00\xff\x00\x00\xff\xff\x00\x00\x00\x00\x00\x00\x00\x00"))
	a := load(f, Config{})
	f.Fuzz(func(t *testing.T, seed uint64, junk []byte) {
		random, valid := rand.New(rand.NewPCG(seed, 0)), newLogin().request(t)
		for range 500 {
			token := slices.Clone(valid)
			for range 1 + random.IntN(3) {
				token[random.IntN(len(token))] = byte(random.Uint32())
			}
			if random.IntN(8) == 0 {
				token = append(token[:random.IntN(len(token))], junk...)
			}
			e := a.Begin()
			for _, token := range [][]byte{token, junk} {
				if _, user, _ := e.Step(token); user != "" {
					t.Fatalf("token %x authenticated %q", token, user)
				}
			}
		}
		for i := range 32 {
			l := newLogin()
			l.mutual = i%2 == 0
			l.editFinal = func(b []byte) []byte {
				b[i] ^= 1 << random.IntN(4)
				return append(b[:len(b)-1-random.IntN(2)*random.IntN(len(b))], 0, 0)
			}
			expect(t, a, l, ErrRefused.Error())
		}
		if _, user, _ := a.Begin().Step(junk); user != "" {
			t.Fatalf("token %x authenticated %q", junk, user)
		}
	})
}
