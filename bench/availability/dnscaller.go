package availability

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/miekg/dns"
)

const (
	// dnsScheme precedes the HOSTS of a caller that uses a DNS server.
	dnsScheme = "dns://"
	dnsPeriod = time.Second
)

// runDNSCaller polls the service's SRV records until ctx is done. After an error, the caller keeps
// its previous list.
func (d *goDriver) runDNSCaller(ctx context.Context, name, service, server string) {
	var latest []string
	d.runCaller(ctx, name, dnsPeriod, goCaller{
		list: func() []string {
			names, err := queryInstances(ctx, service, server)
			if err != nil {
				slog.Warn("keeping the previous list", "client", name, "err", err)
				return latest
			}
			latest = names
			return latest
		},
		lookup: func() error {
			_, err := queryInstances(ctx, service, server)
			return err
		},
	})
}

func queryInstances(ctx context.Context, service, server string) ([]string, error) {
	query := new(dns.Msg).SetQuestion(service+".services.strata.", dns.TypeSRV).SetEdns0(4096, false)
	response, err := dns.ExchangeContext(ctx, query, server)
	if err != nil {
		return nil, fmt.Errorf("query the SRV records of %s: %w", service, err)
	}
	if code := response.Rcode; code != dns.RcodeSuccess && code != dns.RcodeNameError {
		return nil, fmt.Errorf("query the SRV records of %s: %s", service, dns.RcodeToString[code])
	}
	var names []string
	for _, record := range response.Answer {
		if srv, ok := record.(*dns.SRV); ok {
			names = append(names, instanceName(int(srv.Port)))
		}
	}
	return names, nil
}
