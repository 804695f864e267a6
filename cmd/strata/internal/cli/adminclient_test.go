package cli

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

// Each request has its own transport, so a connection that stayed open would never be reused.
func TestAdminRequestClosesItsConnection(t *testing.T) {
	closed := make(chan struct{})
	s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, "{}")
	}))
	s.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			close(closed)
		}
	}
	s.Start()
	defer s.Close()

	var c AdminClient
	c.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
	if err := c.Flags.Set("admin", s.URL); err != nil {
		t.Fatal(err)
	}
	if err := c.Get(t.Context(), "/v1/status", new(struct{})); err != nil {
		t.Fatal(err)
	}
	select {
	case <-closed:
	case <-time.After(30 * time.Second):
		t.Error("the connection is still open")
	}
}
