package peernet_test

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/peernet"
)

// The revoked peers here do not cooperate: only the other side can close their streams.
func TestRevocationClosesFeedAndMemberStreams(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	folder, err := certs.NewFolder(t.TempDir(), time.Hour, nil)
	check(err)
	issue := func(name string, member bool) *certs.Source {
		holder := certs.Holder{Name: name, Member: member, Hosts: []string{"127.0.0.1"}}
		_, _, err := folder.Add(holder, time.Hour)
		check(err)
		dir := filepath.Join(folder.Dir, name)
		role := certs.Agent
		if member {
			role = certs.Member
		}
		source, err := certs.Follow(certs.Files{Cert: dir + "/cert.pem", Key: dir + "/key.pem",
			CA: dir + "/ca.pem"}, role, slog.New(slog.DiscardHandler))
		check(err)
		return source
	}
	one, _ := openWith(t, peernet.Options{Certificates: issue("one", true)})
	two, _ := openWith(t, peernet.Options{Certificates: issue("two", true)})
	r := relay(t, issue("relay", false), one.Addr().String)
	web, other := issue("web", false), issue("other", false)
	feed, err := peernet.DialRelay(t.Context(), peernet.System(), r.Addr().String(), web)
	check(err)
	inbound, err := two.Dial(t.Context(), peernet.Raft, one.Addr().String())
	check(err)
	outbound, err := one.Dial(t.Context(), peernet.Raft, two.Addr().String())
	check(err)
	unaffected, err := peernet.DialAgent(t.Context(), peernet.System(), r.Addr().String(), other)
	check(err)

	for _, name := range []string{"web", "two"} {
		_, err := folder.Revoke(name)
		check(err)
	}
	for name, c := range map[string]net.Conn{"feed": feed, "in": inbound, "out": outbound} {
		c.SetReadDeadline(time.Now().Add(20 * time.Second))
		if _, err := c.Read(make([]byte, 1)); err == nil || os.IsTimeout(err) {
			t.Errorf("%s stream is still open: %v", name, err)
		}
		c.Close()
	}
	acceptAndExchange(t, one, peernet.Agents, unaffected)
	if _, err := peernet.DialRelay(t.Context(), peernet.System(), r.Addr().String(), web); err == nil {
		t.Error("the relay accepted a revoked certificate")
	}
}
