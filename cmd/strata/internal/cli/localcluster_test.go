package cli

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

// serveStatus starts an admin API that responds to every request with s.
func serveStatus(t *testing.T, s *admin.Status) *httptest.Server {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(s)
	}))
	t.Cleanup(server.Close)
	return server
}

// servePeerPort starts a peer port that reports the admin API of the named member, and returns its
// address. With an empty name, it closes each connection, as if the member were down.
func servePeerPort(t *testing.T, name, adminURL string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	t.Cleanup(func() {
		l.Close()
		work.Wait()
	})
	text := adminURL + " " + name
	work.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			if name != "" {
				io.ReadFull(conn, make([]byte, 1))
				conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
			}
			conn.Close()
		}
	})
	return l.Addr().String()
}

// newAdminClient returns a client with the given flags, and clears the environment's settings.
func newAdminClient(t *testing.T, args ...string) *AdminClient {
	for _, name := range []string{"STRATA_MEMBERS", "STRATA_ADMIN", "STRATA_TLS_DIR"} {
		t.Setenv(name, "")
	}
	c := new(AdminClient)
	c.Register(pflag.NewFlagSet("", pflag.ContinueOnError))
	if err := c.Flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return c
}

// usesLocalProcess reports whether a command that reads chooses local as the default admin address.
func usesLocalProcess(t *testing.T, local *httptest.Server, members string) bool {
	c := newAdminClient(t)
	c.defaultHost = local.Listener.Addr().String()
	t.Setenv("STRATA_MEMBERS", members)
	_, err := c.URL(context.WithValue(t.Context(), effectKey{}, runningCommand{effect: Reads}))
	return err == nil && !c.viaMembers
}

func TestReadsUseLocalProcessOnlyIfItBelongsToListedCluster(t *testing.T) {
	down, other := servePeerPort(t, "", ""), servePeerPort(t, "", "")
	_, port, _ := net.SplitHostPort(down)
	agent := func(addr string) admin.Status {
		return admin.Status{Role: admin.RoleAgent, ClusterAddresses: []string{addr}}
	}
	member := func(peer coord.Member) admin.Status {
		return admin.Status{Member: "local", Address: other, Members: []coord.Member{peer}}
	}
	for name, c := range map[string]struct {
		local admin.Status
		want  bool
	}{
		"agent of the cluster":      {agent(down), true},
		"agent that uses a name":    {agent("localhost:" + port), true},
		"relay on a wildcard":       {agent("[::]:" + port), true},
		"agent of another cluster":  {agent(other), false},
		"same port at another host": {agent("127.0.0.2:" + port), false},
		"agent without addresses":   {admin.Status{Role: admin.RoleAgent}, false},
		"peer of the listed member": {member(coord.Member{Address: down, Role: "voter"}), true},
		"previous peer":             {member(coord.Member{Address: down}), false},
		"member of another cluster": {member(coord.Member{Address: other, Role: "voter"}), false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := usesLocalProcess(t, serveStatus(t, &c.local), down); got != c.want {
				t.Errorf("uses the local process = %v, want %v", got, c.want)
			}
		})
	}
}

func TestReadsUseLocalMemberThatAdvertisesAnotherAddress(t *testing.T) {
	local := serveStatus(t, &admin.Status{Member: "one", Address: "127.0.0.2:7400"})
	down := servePeerPort(t, "", "")
	if !usesLocalProcess(t, local, down+","+servePeerPort(t, "one", local.URL)) {
		t.Error("the command does not use the listed member at the default address")
	}
	if usesLocalProcess(t, local, servePeerPort(t, "two", local.URL)) {
		t.Error("the command uses a process that has another name than the listed member")
	}
}
