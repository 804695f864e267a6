package settings

import (
	"cmp"
	"io"
	"log/slog"
	"math"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/server"
)

// Common holds the settings that "strata serve" and "strata agent" share.
type Common struct {
	listeners   server.Config // holds the raw flag values; see ServerConfig
	kerberos    kerberosSettings
	security    securitySettings
	stores      keyStores
	memoryLimit memoryLimit
	logLevel    slog.Level
	logFormat   string
	TraceTo     string // empty disables tracing
	Reloadable

	// ReloadFile is the configuration file, and ReadAgain rereads its reloadable settings. Both are
	// zero if there is no such file, or if it is a pipe.
	ReloadFile string
	ReadAgain  func() (Reloadable, error)
	// SyncFromFlag is set if --sync overrides the sync setting of ReloadFile.
	SyncFromFlag bool

	Notes []string // warnings about the --config file
	file  yamlFile // zero unless the --config file is YAML
}

// Reloadable holds the settings that a process reloads when its configuration file changes.
type Reloadable struct {
	Sync     FileSets
	Services Services

	// Empty is not nil if the file has no settings, for example only comments. It describes that.
	Empty error
}

func (s *Common) registerReloadable(f *pflag.FlagSet) {
	f.Var(&s.Sync, "sync", "keep a local file in sync with a znode, given as `PATH=FILE`; repeatable. In a --config file, an entry also accepts the options of \"strata config sync\"")
	f.VarPF(&s.Services, "services", "", "service instances to keep registered").Hidden = true
}

func (s *Common) registerListeners(f *pflag.FlagSet) {
	f.StringVar(&s.listeners.ZKListen, "zk-listen", "127.0.0.1:2181",
		"`HOST:PORT` for ZooKeeper clients; empty disables the listener. If this is unset, [::1]:2181 is served too, and its clients count as 127.0.0.1")
	f.StringVar(&s.listeners.AdminListen, "admin-listen", "127.0.0.1:8080",
		"`HOST:PORT` for the admin API, console, health checks and metrics; empty disables the listener")
	s.security.registerTrust(f)
	s.registerAdmin(f)
	s.registerDNS(f)
	cli.DurationVar(f, &s.listeners.ConfirmInstances, "confirm-instances", 0,
		"probe the instances of queried services by TCP every `DURATION`, and omit unreachable ones from DNS and HTTP responses (default: disabled)")
}

// applyListenerDefaults serves both addresses of localhost, unless the user has chosen an address.
func (s *Common) applyListenerDefaults(flags *pflag.FlagSet) {
	s.listeners.ZK.AlsoIPv6Loopback = !cli.FlagGiven(flags.Lookup("zk-listen"))
}

func (s *Common) registerLimits(f *pflag.FlagSet) {
	s.listeners.ZK.MaxFrame = 1<<20 - 1
	f.Var(confparse.BytesFlag{Value: &s.listeners.ZK.MaxFrame, Max: math.MaxInt32}, "max-frame",
		"maximum size of a ZooKeeper request in `BYTES`, up to 16 MiB; a setWatches request may be 16 times as large (jute.maxbuffer)")
	f.IntVar(&s.listeners.ZK.MaxPerAddress, "max-client-connections", 0,
		"allow at most `N` ZooKeeper connections per client address; 0 is unlimited (maxClientCnxns)")
	f.IntVar(&s.listeners.ZK.MaxConnections, "max-connections", 0,
		"allow at most `N` ZooKeeper connections in total (maxCnxns) (default and maximum: the open file limit, minus a reserve for the log, members and the admin API)")
	s.listeners.ZK.ClientMemory = 256 << 20
	f.Var(confparse.BytesFlag{Value: &s.listeners.ZK.ClientMemory, Max: math.MaxInt64}, "client-memory",
		"total memory in `BYTES` for large in-flight requests and for responses that clients have not read yet; the default is at most an eighth of --memory-limit")
	s.registerMemory(f)
	s.registerZKAuth(f)
	f.StringSliceVar(&s.listeners.ZK.FourLetterWords, "four-letter-words", nil,
		"`LIST` of enabled ZooKeeper four-letter commands, or * for all; empty enables only srvr, which is always enabled (default: all but cons, crst, dump, srst, stmk, wchc, wchp)")
}

func (s *Common) registerLog(f *pflag.FlagSet) {
	f.TextVar(&s.logLevel, "log-level", slog.LevelInfo, "log `LEVEL`: debug, info, warn or error; logs go to stderr, and include audit records at every level")
	f.StringVar(&s.logFormat, "log-format", "text",
		"log `FORMAT`: text, or json for one object per line")
	cli.DurationVar(f, &s.listeners.LogSlower, "log-slower", 0,
		"log requests that take at least `DURATION`, with the client's identity (default: disabled)")
	f.StringVar(&s.TraceTo, "trace-to", "", "export spans of traced requests to the OpenTelemetry collector at `URL`, using OTLP over HTTP; credentials in the URL are sent as basic authentication")
}

// Logger returns a logger with the configured level and format.
func (s *Common) Logger(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: min(s.logLevel, slog.LevelInfo)}
	if s.logFormat == "json" {
		return slog.New(levelFilter{slog.NewJSONHandler(w, options), s.logLevel})
	}
	return slog.New(levelFilter{slog.NewTextHandler(w, options), s.logLevel})
}

func (s *Common) registerZKAuth(f *pflag.FlagSet) {
	f.StringVar(&s.listeners.ZKTLSListen, "zk-tls-listen", "",
		"`HOST:PORT` for ZooKeeper clients that use TLS (secureClientPort); empty disables the listener")
	f.StringVar(&s.listeners.ZK.CertFile, "tls-cert", "",
		"PEM, PKCS12 or JKS `FILE` of the certificate chain presented to ZooKeeper clients; reloaded on change")
	f.StringVar(&s.listeners.ZK.KeyFile, "tls-key", "",
		"PEM, PKCS12 or JKS `FILE` of the private key for --tls-cert")
	f.StringVar(&s.listeners.ZK.CAFile, "tls-ca", "", "PEM, PKCS12 or JKS `FILE` of the CA that verifies ZooKeeper client certificates; a certificate's subject becomes the client's x509 ACL identity. See also --tls-client-auth")
	s.stores.register(f)
	f.StringVar(&s.listeners.ZK.ClientAuth, "tls-client-auth", "", "client certificate `POLICY`: need, want or none (default: need with --tls-ca, otherwise none)")
	f.BoolVar(&s.listeners.ZK.PortUnification, "zk-port-unification", false,
		"accept both TLS and plaintext connections on --zk-listen (client.portUnification)")
	f.StringVar(&s.listeners.ZK.DigestAlgorithm, "digest-algorithm", "SHA-1",
		"`HASH` of the passwords in digest ACLs, such as SHA-256 or SHA3-256; must be the same on all members and agents, and existing digest ACLs no longer match after a change (digestAlg)")
	f.StringVar(&s.listeners.ZK.SuperDigest, "super-digest", "", "digest credential that bypasses all ACLs, as `USER:BASE64`, where BASE64 encodes the hash of \"USER:PASSWORD\" (superDigest)")
	f.StringVar(&s.listeners.ZK.X509SuperUser, "x509-super-user", "",
		"certificate subject `DN` of a ZooKeeper client that bypasses all ACLs, in RFC 2253 form, such as CN=admin,O=Org,C=DE")
	f.StringVar(&s.listeners.ZK.SASLUsersFile, "sasl-users", "",
		"YAML `FILE` of USER: PASSWORD entries for SASL DIGEST-MD5 authentication; reloaded on change")
	s.kerberos.register(f)
	f.StringVar(&s.listeners.ZK.SASLSuperUser, "sasl-super-user", "",
		"SASL `USER` of a ZooKeeper client that bypasses all ACLs (zookeeper.superUser)")
	f.StringSliceVar(&s.listeners.ZK.EnforceAuthSchemes, "enforce-auth-schemes", nil,
		"require ZooKeeper clients to authenticate with a scheme in `LIST`: digest, sasl or x509 (enforce.auth.schemes)")
}

func (s *Common) registerAdmin(f *pflag.FlagSet) {
	a := &s.listeners.Admin
	f.StringVar(&a.UsersFile, "admin-users", "", "YAML `FILE` of admin API users, each with a role and a token or certificate; reloaded on change. Without it, remote hosts can access only /healthz, /readyz and /metrics")
	f.StringVar(&a.CertFile, "admin-tls-cert", "", "PEM `FILE` of the certificate chain for the admin API; /healthz, /readyz and /metrics remain available over plain HTTP")
	f.StringVar(&a.KeyFile, "admin-tls-key", "",
		"PEM `FILE` of the private key for --admin-tls-cert")
	f.StringVar(&a.CAFile, "admin-tls-ca", "",
		"PEM `FILE` of the CA that verifies the client certificates of --admin-users")
	f.StringSliceVar(&a.Hosts, "admin-hosts", nil, "`LIST` of host names accepted in local admin API requests, in addition to localhost and this host's name and addresses")
	f.StringVar(&a.OpenDiscovery, "admin-open-discovery", "none", "`ACCESS` to HTTP service discovery without credentials: none, read, or register (which also allows registering and deregistering instances); the rest of the admin API stays protected")
}

func (s *Common) registerDNS(f *pflag.FlagSet) {
	d := &s.listeners.DNS
	f.StringVar(&s.listeners.DNSListen, "dns-listen", "",
		"serve DNS for the services below /services at `HOST:PORT`, over UDP and TCP; empty disables DNS")
	f.StringVar(&d.Domain, "dns-domain", "services.strata", "the DNS `DOMAIN` of services: /services/api is api.DOMAIN")
	cli.DurationVar(f, &d.TTL, "dns-ttl", 5*time.Second,
		"the TTL of DNS records, a `DURATION` in whole seconds")
	f.StringVar(&d.Zone, "dns-zone", "", "the `ZONE` of DNS clients; responses prefer instances in this zone")
	f.StringSliceVar(&d.NameServers, "dns-nameservers", nil, "the `NAMES` of the servers to which --dns-domain is delegated\n(default: ns.DOMAIN)")
	f.IntVar(&d.Rate, "dns-rate", 1000, "limit each remote address to `N` UDP responses per second; further queries must use TCP. 0 disables the limit")
}

// ServerConfig returns the configuration of the listeners.
func (s *Common) ServerConfig() server.Config {
	c := s.listeners
	if c.ZK.CertFile != "" {
		c.ZK.PEMReader = s.stores
	}
	if s.kerberos.config.Keytab != "" {
		c.ZK.Kerberos = s.kerberos.config.Load
	}
	// For these flags, 0 means disabled. server.Config expresses that as -1, and uses 0 for the
	// default.
	c.DNS.TTL, c.DNS.Rate = cmp.Or(c.DNS.TTL, -1), cmp.Or(c.DNS.Rate, -1)
	return c
}

// complete fills in derived values and validates the settings.
func (s *Common) complete() error {
	c := &s.listeners
	for i, w := range c.ZK.FourLetterWords {
		c.ZK.FourLetterWords[i] = strings.TrimSpace(w)
	}
	if words := c.ZK.FourLetterWords; words != nil && len(words) == 0 {
		c.ZK.FourLetterWords = []string{"srvr"} // in a file, an empty list selects the default
	}
	if c.ZK.ClientAuth == "" { // so that --check prints the effective value
		c.ZK.ClientAuth = "none"
		if c.ZK.CAFile != "" {
			c.ZK.ClientAuth = "need"
		}
	}
	var errs confparse.Errors
	errs.AddIf(c.ZK.MaxFrame == 0, "--max-frame 0: want at least 1024 bytes")
	errs.AddIf(c.ZK.ClientMemory == 0, "--client-memory 0: want 16 times --max-frame or more")
	errs.AddIf(c.DNS.Domain == "", "--dns-domain is empty: want a domain like services.strata")
	errs.Add(s.kerberos.complete(c.ZK.SASLUsersFile != ""))
	errs.Add(WithFlagNames(s.ServerConfig().Validate()))
	errs.AddIf(c.AdminListen == "" && c.Admin.UsersFile != "",
		"--admin-users requires --admin-listen")
	errs.AddIf(c.DNS.TTL < 0 || c.DNS.TTL%time.Second != 0, "--dns-ttl %v: want whole seconds",
		c.DNS.TTL)
	errs.AddIf(c.DNS.Rate < 0,
		"--dns-rate %d: want a positive number, or 0 for no limit", c.DNS.Rate)
	to, err := url.Parse(s.TraceTo)
	errs.AddIf(s.TraceTo != "" && (err != nil || to.Host == "" || to.Scheme != "http" &&
		to.Scheme != "https"), "--trace-to %q: want a URL like http://127.0.0.1:4318", s.TraceTo)
	errs.AddIf(s.logFormat != "text" && s.logFormat != "json",
		"--log-format %q: want text or json",
		s.logFormat)
	return errs.Err()
}
