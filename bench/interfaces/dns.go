package interfaces

import (
	"fmt"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/bench/discovery/driver/feature"
)

// openDNS returns a client that sends A queries over one UDP socket.
func openDNS(addr, domain string) (*feature.Client, error) {
	var client dns.Client
	conn, err := client.Dial(addr)
	if err != nil {
		return nil, err
	}
	return &feature.Client{Close: conn.Close, Resolve: func(service string) (string, error) {
		query := new(dns.Msg).SetQuestion(service+"."+domain, dns.TypeA)
		response, _, err := client.ExchangeWithConn(query, conn)
		if err != nil {
			return "", err
		}
		for _, record := range response.Answer {
			if a, ok := record.(*dns.A); ok {
				return a.A.String(), nil
			}
		}
		return "", fmt.Errorf("resolve %s: %s, with no address", service, dns.RcodeToString[response.Rcode])
	}}, nil
}
