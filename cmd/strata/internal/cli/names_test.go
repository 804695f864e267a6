package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// slowDNSContext returns the context of a command whose lookups take 5 s. Only member.test resolves.
func slowDNSContext(t *testing.T) context.Context {
	ctx, closeResolver := resolver.NewContext(t.Context(),
		func(ctx context.Context, host string) ([]string, error) {
			select {
			case <-time.After(5 * time.Second):
			case <-ctx.Done():
			}
			if host != "member.test" {
				return nil, context.DeadlineExceeded
			}
			return []string{"127.0.0.1"}, nil
		})
	t.Cleanup(closeResolver)
	return ctx
}

func getStatus(ctx context.Context, flag, value string) error {
	var c AdminClient
	c.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
	if err := c.Flags.Set(flag, value); err != nil {
		return err
	}
	return c.Get(ctx, "/v1/status", new(struct{}))
}

func TestAdminClientFindsMemberWithSlowDNS(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"member":"m","ready":true}`)
	}))
	defer s.Close()
	port, err := peernet.Open(peernet.System(), "127.0.0.1:0",
		peernet.Options{Admin: peernet.AdminLocation{Member: "m", URL: s.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer port.Close()
	members := fmt.Sprint("other.test:1,member.test:", port.Addr().(*net.TCPAddr).Port)
	faketime.Test(t, func(t *testing.T) {
		if err := getStatus(slowDNSContext(t), "members", members); err != nil {
			t.Errorf("status with --members %s: %v", members, err)
		}
	})
}

func TestCommandErrorsNameFailedLookup(t *testing.T) {
	const addr = "other.test:1"
	request := httptest.NewRequest(http.MethodGet, "http://"+addr, nil)
	if proxy, _ := http.ProxyFromEnvironment(request); proxy != nil {
		t.Skip("--admin would use the environment's proxy")
	}
	for name, run := range map[string]func(context.Context) error{
		"admin members": func(ctx context.Context) error { return getStatus(ctx, "members", addr) },
		"admin URL":     func(ctx context.Context) error { return getStatus(ctx, "admin", addr) },
		"data": func(ctx context.Context) error {
			var c ClusterClient
			c.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
			c.flags.Set("members", addr)
			_, err := c.Connect(ctx)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(slowDNSContext(t), time.Second)
				defer cancel()
				if err := run(ctx); !strings.Contains(fmt.Sprint(err), "lookup other.test") {
					t.Errorf("error with --timeout = %v, want the pending lookup", err)
				}

				err := run(slowDNSContext(t))
				if text := fmt.Sprint(err); !strings.Contains(text, "lookup other.test") ||
					!strings.Contains(text, lookupAdvice) {
					t.Errorf("error = %v, want the lookup and its remedy", err)
				}
				// "strata status" would report a suspended process.
				if errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("error = %v, which matches context.DeadlineExceeded", err)
				}
			})
		})
	}
}
