package cli

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// An unrelated process has the default admin address, and the listed member is down.
func TestOnlyPinnedCommandsUseDefaultAddress(t *testing.T) {
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	member, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	go func() {
		for conn, err := member.Accept(); err == nil; conn, err = member.Accept() {
			conn.Close()
		}
	}()
	t.Setenv("STRATA_MEMBERS", member.Addr().String())
	for _, c := range []struct {
		effect                     Effect
		pinned, usesDefault, named bool
	}{
		{Reads, false, false, false}, {Changes, false, false, false}, {Destroys, false, false, false},
		{Changes, true, true, false}, {Destroys, true, true, true},
	} {
		client := AdminClient{pinned: c.pinned}
		cmd := &cobra.Command{Use: "x", SilenceErrors: true, SilenceUsage: true,
			RunE: func(cmd *cobra.Command, _ []string) error {
				_, err := client.URL(cmd.Context())
				return err
			}}
		client.Register(cmd.Flags())
		client.defaultHost = other.Listener.Addr().String()
		var stderr strings.Builder
		cmd.SetErr(&stderr)
		cmd.SetArgs([]string{})
		SetEffects(cmd, map[string]Effect{"x": c.effect})
		if err := cmd.ExecuteContext(t.Context()); (err == nil) != c.usesDefault {
			t.Errorf("%+v: URL = %v, %v", c, client.chosen, err)
		}
		if strings.Contains(stderr.String(), other.URL) != c.named {
			t.Errorf("%+v: stderr = %q", c, stderr.String())
		}
	}
}
