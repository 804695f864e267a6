package server

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/agent"
)

func TestAgentServesDNSWhileWaitingForItsFirstMember(t *testing.T) {
	t.Parallel()
	silentMember, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silentMember.Close()
	s, err := Listen(Config{DNSListen: "127.0.0.1:0"})
	if err != nil {
		t.Fatal(err)
	}
	var work sync.WaitGroup
	defer s.Close()
	cfg := agent.Config{Members: []string{silentMember.Addr().String()}}

	// DNS also runs between and during the attempts that follow a failed one.
	first, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := s.OpenAgent(first, cfg); err == nil {
		t.Fatal("OpenAgent() = nil, want a timeout")
	}
	work.Go(func() { _, _ = s.OpenAgent(t.Context(), cfg) }) // Close interrupts it

	var queries sync.WaitGroup
	for _, network := range []string{"udp", "tcp"} {
		for name, want := range map[string]int{
			"example.com.": dns.RcodeRefused, "api.services.strata.": dns.RcodeServerFailure,
		} {
			queries.Go(func() {
				client := dns.Client{Net: network, Timeout: 30 * time.Second}
				m, _, err := client.Exchange(new(dns.Msg).SetQuestion(name, dns.TypeA),
					s.Addrs().DNS.String())
				if err != nil || m.Rcode != want {
					t.Errorf("A %s over %s = %v, %v, want %s", name, network, m, err,
						dns.RcodeToString[want])
				}
			})
		}
	}
	queries.Wait()
	if err := s.Close(); err != nil {
		t.Errorf("Close() = %v, want nil", err)
	}
	work.Wait()
}
