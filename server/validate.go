package server

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/sys/netlisten"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/zkcompat"
)

// Validate reports every invalid or inconsistent field of c. It opens no file and no port.
func (c Config) Validate() error {
	c = c.withDefaults()
	var wrong confparse.Errors
	wrong.Add(c.validateZKLimits())
	wrong.AddIf(c.LogSlower < 0,
		"Config.LogSlower %v: want a duration like 100ms, or 0 to disable the slow-request log",
		c.LogSlower)
	wrong.Add(c.validateZKAuth())
	wrong.Add(c.validateAdmin())
	if err := identity.SuperUsers(c.SuperUsers).Check(); err != nil {
		wrong.Add(fmt.Errorf("Config.SuperUsers: %w", err))
	}
	wrong.AddIf(c.DNS.Zone != "" && c.DNSListen == "", "Config.DNS.Zone needs Config.DNSListen")
	if dns, err := discoverydns.New(c.DNS.serverConfig()); err != nil {
		wrong.Add(fmt.Errorf("Config.DNS.Domain, Config.DNS.NameServers: %w", err))
	} else {
		wrong.Add(dns.Close())
	}
	wrong.AddIf(c.ConfirmInstances != 0 && c.ConfirmInstances < 100*time.Millisecond,
		"Config.ConfirmInstances %v: want 100ms or more, or 0 to disable the probing of service instances",
		c.ConfirmInstances)
	fields := make(map[string]string) // by address
	for _, a := range []struct{ field, addr string }{
		{"ZKListen", c.ZKListen}, {"ZKTLSListen", c.ZKTLSListen},
		{"AdminListen", c.AdminListen}, {"DNSListen", c.DNSListen},
	} {
		_, err := netlisten.HostOf(a.addr)
		wrong.AddIf(a.addr != "" && err != nil,
			"Config.%s %q: want HOST:PORT, or empty to disable the listener (%w)",
			a.field, a.addr, err)
		if a.addr != "" && !strings.HasSuffix(a.addr, ":0") {
			wrong.AddIf(fields[a.addr] != "", "Config.%s and Config.%s are both %s: choose different ports", fields[a.addr], a.field, a.addr)
			fields[a.addr] = a.field
		}
	}
	return wrong.Err()
}

// CheckFiles reads the certificate and user files that c names, and reports every unusable one.
// It logs a warning to c.Logger for each part of a file that has no effect.
func (c Config) CheckFiles() error {
	c = c.withDefaults()
	var wrong confparse.Errors
	_, err := loadZKAuth(&c, c.Logger)
	wrong.Add(err)
	_, err = loadAdminAuth(&c, c.Logger)
	wrong.Add(err)
	wrong.Add(c.checkDir())
	return wrong.Err()
}

// checkDir accepts a missing directory, which is created on demand.
func (c *Config) checkDir() error {
	if info, err := os.Stat(c.Dir); err == nil && !info.IsDir() {
		return fmt.Errorf("Config.Dir %s: not a directory", c.Dir)
	}
	return nil
}

func (c *Config) validateZKLimits() error {
	zk := &c.ZK
	var wrong confparse.Errors
	wrong.AddIf(zk.MaxFrame < minFrame || zk.MaxFrame > maxFrame,
		"Config.ZK.MaxFrame %d: want %d to %d bytes", zk.MaxFrame, minFrame, maxFrame)
	if len(zk.FourLetterWords) > 0 {
		err := zkcompat.CheckWords(zk.FourLetterWords)
		wrong.AddIf(err != nil, "Config.ZK.FourLetterWords: %w", err)
	}
	wrong.AddIf(zk.MaxPerAddress < 0,
		"Config.ZK.MaxPerAddress %d: want a positive number of connections per client address, or 0 for no limit",
		zk.MaxPerAddress)
	wrong.AddIf(zk.MaxConnections < 0,
		"Config.ZK.MaxConnections %d: want a positive number of connections, or 0 to derive the maximum from the open file limit",
		zk.MaxConnections)
	wrong.AddIf(zk.ClientMemory < 16*zk.MaxFrame,
		"Config.ZK.ClientMemory %d: want at least 16 times Config.ZK.MaxFrame (%d bytes)",
		zk.ClientMemory, 16*zk.MaxFrame)
	return wrong.Err()
}

func (c *Config) validateZKAuth() error {
	_, known := clientAuths[c.ZK.ClientAuth]
	var wrong confparse.Errors
	wrong.AddIf(c.usesZKTLS() && (c.ZK.CertFile == "" || c.ZK.KeyFile == ""),
		"Config.ZKTLSListen and Config.ZK.PortUnification need Config.ZK.CertFile and Config.ZK.KeyFile")
	wrong.AddIf(!c.usesZKTLS() && (c.ZK.CertFile != "" || c.ZK.KeyFile != "" || c.ZK.CAFile != ""),
		"Config.ZK.CertFile, Config.ZK.KeyFile and Config.ZK.CAFile need a port that accepts TLS: set Config.ZKTLSListen or Config.ZK.PortUnification")
	wrong.AddIf(c.ZK.AlsoIPv6Loopback && !strings.HasPrefix(c.ZKListen, "127.0.0.1:"),
		"Config.ZK.AlsoIPv6Loopback needs a Config.ZKListen on 127.0.0.1")
	wrong.AddIf(c.ZK.PortUnification && c.ZKListen == "",
		"Config.ZK.PortUnification needs Config.ZKListen, the port on which to accept both plaintext and TLS")
	wrong.AddIf(!known, `Config.ZK.ClientAuth %q: must be "need", "want" or "none"`,
		c.ZK.ClientAuth)
	wrong.AddIf(known && c.ZK.ClientAuth != "none" && c.ZK.CAFile == "",
		"Config.ZK.ClientAuth %s needs Config.ZK.CAFile to verify client certificates",
		c.ZK.ClientAuth)
	wrong.AddIf(c.ZK.X509SuperUser != "" && c.ZK.ClientAuth == "none",
		"Config.ZK.X509SuperUser needs client certificates: set Config.ZK.CAFile")
	for _, scheme := range c.ZK.EnforceAuthSchemes {
		wrong.AddIf(scheme != "digest" && scheme != "sasl" && scheme != "x509",
			"Config.ZK.EnforceAuthSchemes %q: want digest, sasl or x509", scheme)
		wrong.AddIf(scheme == "sasl" && !c.usesSASL(),
			"Config.ZK.EnforceAuthSchemes sasl needs Config.ZK.SASLUsersFile or Config.ZK.Kerberos")
		wrong.AddIf(scheme == "x509" && c.ZK.ClientAuth == "none",
			"Config.ZK.EnforceAuthSchemes x509 needs Config.ZK.CAFile")
	}
	wrong.AddIf(c.ZK.SASLSuperUser != "" && !c.usesSASL(),
		"Config.ZK.SASLSuperUser needs Config.ZK.SASLUsersFile or Config.ZK.Kerberos")
	_, err := identity.ParseAlgorithm(c.ZK.DigestAlgorithm)
	wrong.AddIf(err != nil, "Config.ZK.DigestAlgorithm: %w", err)
	if c.ZK.SuperDigest != "" {
		err := zkcompat.CheckSuperDigest(c.ZK.SuperDigest)
		wrong.AddIf(err != nil, "Config.ZK.SuperDigest: %w", err)
	}
	return wrong.Err()
}

func (c *Config) validateAdmin() error {
	a := &c.Admin
	var wrong confparse.Errors
	_, known := discoveryRoles[a.OpenDiscovery]
	wrong.AddIf(!known, "Config.Admin.OpenDiscovery %q: want none, read or register",
		a.OpenDiscovery)
	wrong.AddIf((a.CertFile == "") != (a.KeyFile == ""),
		"Config.Admin.CertFile and Config.Admin.KeyFile must be set together")
	wrong.AddIf(a.CAFile != "" && a.CertFile == "", "Config.Admin.CAFile needs Config.Admin.CertFile and Config.Admin.KeyFile: client certificates require TLS")
	wrong.AddIf(a.CAFile != "" && a.UsersFile == "" && len(c.SuperUsers) == 0,
		"Config.Admin.CAFile needs Config.Admin.UsersFile, which assigns roles to certificates")
	wrong.AddIf(a.Loopback != "" && a.Loopback != "none" && a.Loopback != "all",
		`Config.Admin.Loopback %q: want "none", "all", or empty for the default`, a.Loopback)
	wrong.AddIf(a.LocalTokenDir != "" && a.Loopback == "all",
		`Config.Admin.LocalTokenDir makes loopback clients authenticate, which conflicts with Config.Admin.Loopback "all": remove one of them`)
	wrong.AddIf(c.AdminListen == "" && a.CertFile != "",
		"Config.Admin.CertFile needs the admin listener: set Config.AdminListen")
	return wrong.Err()
}
