package zkcompat_test

import (
	"errors"
	"testing"

	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// fakeGSSAPI authenticates the user that follows the tag in the first token.
type fakeGSSAPI struct{}

func (f fakeGSSAPI) Begin() zkcompat.SASLExchange { return f }
func (fakeGSSAPI) Reload() error                  { return nil }

func (fakeGSSAPI) Step(token []byte) ([]byte, string, error) {
	if len(token) < 2 {
		return nil, "", errors.New("no user")
	}
	return []byte{}, string(token[1:]), nil
}

func TestFirstTokenSelectsSASLMechanism(t *testing.T) {
	t.Parallel()
	both := newTestServer(t, withSASL, func(c *zkcompat.Config) { c.SASL.GSSAPI = fakeGSSAPI{} })
	both.connect().loginSASL([]byte{}, "bob", "secret")
	c := both.connect()
	if code, _ := c.saslToken([]byte("\x60hbase@A")); code != 0 || c.whoAmI() != "sasl:hbase@A" {
		t.Errorf("GSSAPI login = code %d, identity %q; want code 0, sasl:hbase@A", code, c.whoAmI())
	}

	only := newTestServer(t, func(c *zkcompat.Config) { c.SASL = &zkcompat.SASL{GSSAPI: fakeGSSAPI{}} })
	for _, token := range []string{"", "\x60"} {
		c := only.connect()
		if code, _ := c.saslToken([]byte(token)); code != jute.CodeAuthFailed {
			t.Errorf("token %q: code = %d, want AuthFailed", token, code)
		}
		c.expectClosed()
	}
}
