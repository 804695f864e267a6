package coord

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestMemberSurvivesPanicsInCallbacks(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		var log logBuffer
		x := &credentials{t, newCA(t)}
		withTLS := x.members()
		c := newTestCluster(t, 1, 1, func(cfg *Config) {
			withTLS(cfg)
			cfg.Logger = log.logger()
			cfg.AgentByToken = func(token string) (string, bool) {
				if token != "token of web" {
					panic("token")
				}
				return "web", true
			}
			cfg.CheckValues = map[string]func(string, []byte) error{
				"/panic": func(string, []byte) error { panic("secret") },
				"/nil":   func(string, []byte) error { return (*tiers.ValueError)(nil) },
			}
		})
		defer c.close()
		web := openAgent(t, c, 0, x.token("web"))
		defer web.Close()

		for _, path := range []string{"/panic", "/nil"} {
			_, err := web.Put(t.Context(), path, []byte("1"))
			if !errors.Is(err, tiers.ErrBadValue) || strings.Contains(err.Error(), "secret") {
				t.Errorf("Put(%s) = %v, want ErrBadValue without the panic's value", path, err)
			}
		}
		other, err := agent.Open(t.Context(), agent.Config{
			Members: c.addresses(), Network: c.net.Host("10.0.1.2"), TLS: x.token("other"),
			Logger: testLogger("other"),
		})
		if err == nil {
			other.Close()
			t.Error("Open with a token that causes a panic succeeded, want an error")
		}
		if _, err := web.Put(t.Context(), "/a", nil); err != nil {
			t.Errorf("Put after the panics = %v, want nil", err)
		}

		<-time.After(time.Second)
		for _, callback := range []string{"CheckValues", "AgentByToken"} {
			if log.lines("Config."+callback, "panics_test.go") == 0 {
				t.Errorf("the log has no stack of the panic in Config.%s", callback)
			}
		}
	})
}
