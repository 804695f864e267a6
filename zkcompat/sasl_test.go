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
	both := newWorld(t, withSASL, func(c *zkcompat.Config) { c.SASL.GSSAPI = fakeGSSAPI{} })
	both.connect().sasl([]byte{}, "bob", "secret")
	c := both.connect()
	if code, _ := c.saslToken([]byte("\x60hbase@A")); code != 0 || c.whoAmI() != "sasl:hbase@A" {
		t.Errorf("code %d, identity %q", code, c.whoAmI())
	}

	only := newWorld(t, func(c *zkcompat.Config) { c.SASL = &zkcompat.SASL{GSSAPI: fakeGSSAPI{}} })
	for _, token := range []string{"", "\x60"} {
		c := only.connect()
		if code, _ := c.saslToken([]byte(token)); code != jute.CodeAuthFailed {
			t.Errorf("token %q: code %d", token, code)
		}
		c.closed()
	}
}
