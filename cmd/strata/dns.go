package main

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/catalog"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/coord/discovery/discoveryprom"
)

// dnsSettings configures the DNS listener.
type dnsSettings struct {
	listen  string // empty: none
	domain  string
	ttl     time.Duration
	zone    string
	servers []string
	rate    int // 0: no limit
}

func (s *dnsSettings) register(f *pflag.FlagSet) {
	f.StringVar(&s.listen, "dns-listen", "", "serve DNS for the services below /services at "+
		"`HOST:PORT`, over UDP and TCP; empty disables DNS")
	f.StringVar(&s.domain, "dns-domain", "services.strata", "the DNS `DOMAIN` of services: "+
		"/services/api is api.DOMAIN")
	f.DurationVar(&s.ttl, "dns-ttl", 5*time.Second, "the TTL of DNS records, a `DURATION` in "+
		"whole seconds")
	f.StringVar(&s.zone, "dns-zone", "", "the `ZONE` of DNS clients; responses prefer instances "+
		"in this zone")
	f.StringSliceVar(&s.servers, "dns-nameservers", nil, "the `NAMES` of the servers to which "+
		"--dns-domain is delegated\n(default: ns.DOMAIN)")
	f.IntVar(&s.rate, "dns-rate", 1000, "limit each remote address to `N` UDP responses per "+
		"second; further queries must use TCP. 0 disables the limit")
}

// complete validates the settings.
func (s *dnsSettings) complete() error {
	var wrong mistakes
	wrong.when(s.ttl < 0 || s.ttl%time.Second != 0, "--dns-ttl %v: want whole seconds", s.ttl)
	wrong.when(s.rate < 0, "--dns-rate %d: want a number, 0 for no limit", s.rate)
	wrong.when(s.zone != "" && s.listen == "", "--dns-zone needs --dns-listen")
	server, err := discoverydns.New(s.config())
	wrong.when(err != nil, "--dns-domain, --dns-nameservers: %w", err)
	if err == nil {
		wrong.add(server.Close())
	}
	return wrong.err()
}

func (s *dnsSettings) config() discoverydns.Config {
	c := discoverydns.Config{Domain: s.domain, TTL: s.ttl, Zone: s.zone,
		NameServers: s.servers, Rate: s.rate}
	if c.TTL == 0 {
		c.TTL = -1 // none
	}
	if c.Rate == 0 {
		c.Rate = -1 // no limit
	}
	return c
}

// names are those of services, as a process tells them over DNS and in its metrics.
type names struct {
	metrics *discoveryprom.Metrics

	// The ports, opened before anything is written. Nil: not wanted, or given to dns.
	tcp net.Listener
	udp net.PacketConn

	known *catalog.Catalog     // nil until open
	dns   *discoverydns.Server // likewise; stays nil without ports
}

func (s *names) listen(d *dnsSettings) (err error) {
	if d.listen == "" {
		return nil
	}
	if s.tcp, s.udp, err = discoverydns.Ports(context.Background(), d.listen); err != nil {
		return addressError("--dns-listen", d.listen, err)
	}
	return nil
}

// open begins to answer. ready says whether the services are known yet; nil: they are. A member
// has figures of all services, an agent of those that somebody asks it for.
func (s *names) open(f *front, node discovery.Reader, ready func() error) (err error) {
	if s.tcp == nil && ready == nil {
		return nil // it would only cost the members something
	}
	if s.known, err = catalog.Open(catalog.Config{Node: node, Options: f.confirm()}); err != nil {
		return err
	}
	s.metrics.SetServices(s.known, ready != nil)
	if s.tcp == nil {
		return nil
	}
	config := f.shown.dns.config()
	config.Services, config.Ready, config.Logger = s.known, ready, f.log
	config.Failed = func(err error) {
		select {
		case f.fail <- err:
		default: // one reason is enough
		}
	}
	if s.dns, err = discoverydns.Serve(s.tcp, s.udp, config); err != nil {
		return err
	}
	s.metrics.SetDNS(s.dns)
	return nil
}

// close ends what was opened.
func (s *names) close() (err error) {
	switch {
	case s.dns != nil:
		err = s.dns.Close()
	case s.tcp != nil:
		err = errors.Join(s.tcp.Close(), s.udp.Close())
	}
	if s.known != nil {
		s.known.Close()
	}
	return err
}
