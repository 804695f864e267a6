package main

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/zkcompat"
)

// Validate reports every invalid or inconsistent field of c. It opens no file and no port.
func (c Config) Validate() error {
	c = c.withDefaults()
	var wrong mistakes
	wrong.add(c.validateZKLimits())
	wrong.when(c.LogSlower < 0, "Config.LogSlower %v: want a time like 100ms, or 0 for none",
		c.LogSlower)
	wrong.add(c.validateZKAuth())
	wrong.add(c.validateAdmin())
	wrong.when(c.DNS.Zone != "" && c.DNSListen == "", "Config.DNS.Zone needs Config.DNSListen")
	if dns, err := discoverydns.New(c.DNS.serverConfig()); err != nil {
		wrong.add(fmt.Errorf("Config.DNS.Domain, Config.DNS.NameServers: %w", err))
	} else {
		wrong.add(dns.Close())
	}
	wrong.when(c.ConfirmInstances != 0 && c.ConfirmInstances < 100*time.Millisecond,
		"Config.ConfirmInstances %v: want 100ms or more, or 0 for never", c.ConfirmInstances)
	for _, a := range []struct{ field, addr string }{
		{"ZKListen", c.ZKListen}, {"ZKTLSListen", c.ZKTLSListen},
		{"AdminListen", c.AdminListen}, {"DNSListen", c.DNSListen},
	} {
		_, err := hostOf(a.addr)
		wrong.when(a.addr != "" && err != nil,
			"Config.%s %q: want HOST:PORT, or empty for none (%w)", a.field, a.addr, err)
	}
	return wrong.err()
}

// CheckFiles reads the certificate and user files that c names, and reports every unusable one.
func (c Config) CheckFiles() error {
	c = c.withDefaults()
	log := slog.New(slog.DiscardHandler)
	var wrong mistakes
	_, err := loadZKAuth(&c, log)
	wrong.add(err)
	_, err = loadAdminAuth(&c, log)
	wrong.add(err)
	return wrong.err()
}

func (c *Config) validateZKLimits() error {
	zk := &c.ZK
	var wrong mistakes
	wrong.when(zk.MaxFrame < minFrame || zk.MaxFrame > maxFrame,
		"Config.ZK.MaxFrame %d: want %d to %d bytes", zk.MaxFrame, minFrame, maxFrame)
	if len(zk.FourLetterWords) > 0 {
		err := zkcompat.CheckWords(zk.FourLetterWords)
		wrong.when(err != nil, "Config.ZK.FourLetterWords: %w", err)
	}
	wrong.when(zk.MaxPerAddress < 0, "Config.ZK.MaxPerAddress %d: want a number, 0 for no limit",
		zk.MaxPerAddress)
	wrong.when(zk.MaxConnections < 0, "Config.ZK.MaxConnections %d: want a number, 0 for what fits",
		zk.MaxConnections)
	wrong.when(zk.ClientMemory < 16*zk.MaxFrame, "Config.ZK.ClientMemory %d: want room for 16 "+
		"requests of Config.ZK.MaxFrame, %d bytes", zk.ClientMemory, 16*zk.MaxFrame)
	return wrong.err()
}

func (c *Config) validateZKAuth() error {
	_, known := clientAuths[c.ZK.ClientAuth]
	var wrong mistakes
	wrong.when(c.usesZKTLS() && (c.ZK.CertFile == "" || c.ZK.KeyFile == ""),
		"Config.ZKTLSListen and Config.ZK.PortUnification need Config.ZK.CertFile and Config.ZK.KeyFile")
	wrong.when(!c.usesZKTLS() && (c.ZK.CertFile != "" || c.ZK.KeyFile != "" || c.ZK.CAFile != ""),
		"Config.ZK.CertFile, Config.ZK.KeyFile and Config.ZK.CAFile are for TLS: set Config.ZKTLSListen or "+
			"Config.ZK.PortUnification")
	wrong.when(c.ZK.PortUnification && c.ZKListen == "", "Config.ZK.PortUnification needs Config.ZKListen: that port "+
		"also accepts TLS")
	wrong.when(!known, "Config.ZK.ClientAuth %q: want need, want or none", c.ZK.ClientAuth)
	wrong.when(known && c.ZK.ClientAuth != "none" && c.ZK.CAFile == "", "Config.ZK.ClientAuth %s needs "+
		"Config.ZK.CAFile: it verifies client certificates", c.ZK.ClientAuth)
	wrong.when(c.ZK.X509SuperUser != "" && c.ZK.ClientAuth == "none",
		"Config.ZK.X509SuperUser needs certificates of clients: set Config.ZK.CAFile")
	for _, scheme := range c.ZK.EnforceAuthSchemes {
		wrong.when(scheme != "digest" && scheme != "sasl" && scheme != "x509",
			"Config.ZK.EnforceAuthSchemes %q: there are digest, sasl and x509", scheme)
		wrong.when(scheme == "sasl" && c.ZK.SASLUsersFile == "", "Config.ZK.EnforceAuthSchemes sasl needs "+
			"Config.ZK.SASLUsersFile")
		wrong.when(scheme == "x509" && c.ZK.ClientAuth == "none", "Config.ZK.EnforceAuthSchemes x509 "+
			"needs Config.ZK.CAFile")
	}
	wrong.when(c.ZK.SASLSuperUser != "" && c.ZK.SASLUsersFile == "", "Config.ZK.SASLSuperUser needs Config.ZK.SASLUsersFile")
	if c.ZK.SuperDigest != "" {
		err := zkcompat.CheckSuperDigest(c.ZK.SuperDigest)
		wrong.when(err != nil, "Config.ZK.SuperDigest: %w", err)
	}
	return wrong.err()
}

func (c *Config) validateAdmin() error {
	a := &c.Admin
	var wrong mistakes
	_, known := discoveryRoles[a.OpenDiscovery]
	wrong.when(!known, "Config.Admin.OpenDiscovery %q: want none, read or register",
		a.OpenDiscovery)
	wrong.when((a.CertFile == "") != (a.KeyFile == ""),
		"Config.Admin.CertFile and Config.Admin.KeyFile belong together: set both")
	wrong.when(a.CAFile != "" && a.CertFile == "", "Config.Admin.CAFile needs "+
		"Config.Admin.CertFile and Config.Admin.KeyFile: client certificates require TLS")
	wrong.when(a.CAFile != "" && a.UsersFile == "", "Config.Admin.CAFile needs "+
		"Config.Admin.UsersFile, which assigns roles to certificates")
	wrong.when(c.AdminListen == "" && a.CertFile != "",
		"Config.Admin.CertFile is for the admin listener: set Config.AdminListen")
	return wrong.err()
}
