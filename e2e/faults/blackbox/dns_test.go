//go:build foreign

package blackbox

import (
	"net"
	"sync"
	"testing"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/internal/testkit/netns"
)

const (
	domain    = ".strata.test"
	dropQuery = -1 // in place of a response code
)

// resolver is the deployment's DNS server. It maps each node's name to its current address.
type resolver struct {
	nodes    []*node
	failures sync.Map // *node to a response code or dropQuery
	stale    sync.Map // *node to an outdated address
}

func startResolver(t *testing.T, host *netns.Host, nodes []*node) *resolver {
	conn, err := host.ListenUDP("53")
	if err != nil {
		t.Fatal(err)
	}
	r := &resolver{nodes: nodes}
	var serving sync.WaitGroup
	serving.Go(func() { dns.ActivateAndServe(nil, conn, r) })
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return r
}

func (r *resolver) ServeDNS(w dns.ResponseWriter, query *dns.Msg) {
	reply, question := new(dns.Msg).SetRcode(query, dns.RcodeNameError), query.Question[0]
	reply.Authoritative = true
	for _, n := range r.nodes {
		if question.Name != dns.Fqdn(n.name+domain) {
			continue
		}
		reply.Rcode = dns.RcodeSuccess
		if code, failing := r.failures.Load(n); failing {
			reply.Rcode = code.(int)
		} else if question.Qtype == dns.TypeA {
			addr, stale := r.stale.Load(n)
			if !stale {
				addr = n.host.Addr()
			}
			reply.Answer = []dns.RR{&dns.A{
				Hdr: dns.RR_Header{Name: question.Name, Rrtype: dns.TypeA, Class: dns.ClassINET},
				A:   net.ParseIP(addr.(string)),
			}}
		}
	}
	if reply.Rcode != dropQuery {
		w.WriteMsg(reply)
	}
}
