package availability

import (
	"net"
	"strings"
	"testing"

	"github.com/miekg/dns"
)

func TestQueryInstancesDistinguishesEmptyListFromFailure(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	started, stopped := make(chan struct{}), make(chan error)
	server := &dns.Server{PacketConn: conn, NotifyStartedFunc: func() { close(started) }}
	server.Handler = dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		response := new(dns.Msg).SetReply(query)
		switch name := query.Question[0].Name; name {
		case "api.services.strata.":
			record, _ := dns.NewRR(name + " 5 IN SRV 0 1 9001 127-0-0-1." + name)
			response.Answer = []dns.RR{record}
		case "unknown.services.strata.":
			response.Rcode = dns.RcodeNameError
		default:
			response.Rcode = dns.RcodeServerFailure
		}
		w.WriteMsg(response)
	})
	go func() { stopped <- server.ActivateAndServe() }()
	select {
	case <-started:
	case err := <-stopped:
		t.Fatal(err)
	}
	defer func() {
		server.Shutdown()
		<-stopped
	}()
	for _, test := range []struct {
		service, want string
		fails         bool
	}{{"api", instanceName(9001), false}, {"unknown", "", false}, {"failing", "", true}} {
		names, err := queryInstances(t.Context(), test.service, conn.LocalAddr().String())
		if got := strings.Join(names, " "); got != test.want || (err != nil) != test.fails {
			t.Errorf("queryInstances(%s) = %q, %v; want %q, failure %t",
				test.service, got, err, test.want, test.fails)
		}
	}
}
