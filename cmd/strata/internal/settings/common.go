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

	"github.com/strata-coord/strata/internal/bytesize"
	"github.com/strata-coord/strata/internal/validation"
	"github.com/strata-coord/strata/server"
)

// Common holds the settings that "strata serve" and "strata agent" share.
type Common struct {
	listeners server.Config // holds flag values; see serverConfig
	logLevel  slog.Level
	logFormat string
	TraceTo   string // empty disables tracing
	Sync      FileSets

	// SyncAgain rereads sync from syncFile. Both are zero unless a file defines the sync settings.
	SyncFile  string
	SyncAgain func() (FileSets, error)
}

func (s *Common) registerSync(f *pflag.FlagSet) {
	f.Var(&s.Sync, "sync", "keep a file of this machine equal to the value of a znode, "+
		"`PATH=FILE`, "+
		"repeatable, as \"strata config sync\" does;\nin the file of --config, the key can have "+
		"the flags of that command, too")
}

func (s *Common) registerListeners(f *pflag.FlagSet) {
	f.StringVar(&s.listeners.ZKListen, "zk-listen", "127.0.0.1:2181",
		"where ZooKeeper clients connect, "+
			"`HOST:PORT`; empty for none")
	f.StringVar(&s.listeners.AdminListen, "admin-listen", "127.0.0.1:8080",
		"health, metrics and status "+
			"over HTTP, `HOST:PORT`; empty for none")
	s.registerAdmin(f)
	s.registerDNS(f)
	f.DurationVar(&s.listeners.ConfirmInstances, "confirm-instances", 0,
		"connect to the instances of services "+
			"that are asked for, once in this `DURATION`, and leave those out of answers over\n"+
			"DNS and HTTP that this host does not reach (default: believe what they say)")
}

func (s *Common) registerLimits(f *pflag.FlagSet) {
	s.listeners.ZK.MaxFrame = 1<<20 - 1
	f.Var(bytesize.Flag{Value: &s.listeners.ZK.MaxFrame, Max: math.MaxInt32}, "max-frame",
		"longest request of a ZooKeeper "+
			"client, `BYTES` (jute.maxbuffer); at most 16 MiB")
	f.IntVar(&s.listeners.ZK.MaxPerAddress, "max-client-connections", 0,
		"how many connections one address may "+
			"have, `N`; 0: no limit (maxClientCnxns)")
	f.IntVar(&s.listeners.ZK.MaxConnections, "max-connections", 0,
		"how many clients may be connected in all, "+
			"`N` (maxCnxns)\n(default: what this process may open files for, less what its log, "+
			"members and operators need)")
	s.listeners.ZK.ClientMemory = 256 << 20
	f.Var(bytesize.Flag{Value: &s.listeners.ZK.ClientMemory, Max: math.MaxInt64}, "client-memory",
		"what long requests under way and replies that are not taken may take together, `BYTES`")
	s.registerZKAuth(f)
	f.StringSliceVar(&s.listeners.ZK.FourLetterWords, "four-letter-words", nil,
		"the four-letter words that are "+
			"answered, a `LIST`; * for all (default: all but stmk, wchc, wchp)")
}

func (s *Common) registerLog(f *pflag.FlagSet) {
	f.TextVar(&s.logLevel, "log-level", slog.LevelInfo, "log `LEVEL`: debug, info, warn or error; "+
		"logs go to stderr")
	f.StringVar(&s.logFormat, "log-format", "text", "`FORMAT` of the logs: text, or json, an object "+
		"a line")
	f.DurationVar(&s.listeners.LogSlower, "log-slower", 0,
		"log requests that take at least this `DURATION`, "+
			"with who asks (default: none)")
	f.StringVar(&s.TraceTo, "trace-to", "", "send the steps of requests that are part of a trace "+
		"to a collector of OpenTelemetry, OTLP over HTTP, `URL`")
}

// Logger returns a logger with the configured level and format.
func (s *Common) Logger(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: s.logLevel}
	if s.logFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

func (s *Common) registerZKAuth(f *pflag.FlagSet) {
	f.StringVar(&s.listeners.ZKTLSListen, "zk-tls-listen", "",
		"where ZooKeeper clients connect with TLS, "+
			"`HOST:PORT` (secureClientPort); empty for none")
	f.StringVar(&s.listeners.ZK.CertFile, "tls-cert", "", "the certificate for clients' TLS, a PEM `FILE` with "+
		"its chain; a changed file is taken over without a restart")
	f.StringVar(&s.listeners.ZK.KeyFile, "tls-key", "", "the key of --tls-cert, a PEM `FILE`")
	f.StringVar(&s.listeners.ZK.CAFile, "tls-ca", "", "who signs clients' certificates, a PEM `FILE`; with it "+
		"clients need one on TLS (see --tls-client-auth),\n"+
		"and its subject is who they are in the ACL scheme x509")
	f.StringVar(&s.listeners.ZK.ClientAuth, "tls-client-auth", "", "`need`, want or none: whether clients "+
		"show a certificate (default: need with --tls-ca, else none)")
	f.BoolVar(&s.listeners.ZK.PortUnification, "zk-port-unification", false,
		"take TLS on --zk-listen too: the first "+
			"byte of a connection decides (client.portUnification)")
	f.StringVar(&s.listeners.ZK.SuperDigest, "super-digest", "", "who passes every ACL check, `super:BASE64` "+
		"of the SHA-1 of \"super:PASSWORD\" (superDigest)")
	f.StringVar(&s.listeners.ZK.X509SuperUser, "x509-super-user", "",
		"the subject of a certificate that passes "+
			"every ACL check, a `DN` in RFC 2253 form: CN=admin,O=Org,C=DE")
	f.StringVar(&s.listeners.ZK.SASLUsersFile, "sasl-users", "",
		"who may authenticate by SASL DIGEST-MD5, a YAML "+
			"`FILE` of lines USER: PASSWORD; a changed file is taken over without a restart")
	f.StringVar(&s.listeners.ZK.SASLSuperUser, "sasl-super-user", "", "the `USER` of --sasl-users who passes every "+
		"ACL check (zookeeper.superUser)")
	f.StringSliceVar(&s.listeners.ZK.EnforceAuthSchemes, "enforce-auth-schemes", nil,
		"serve only clients that authenticate by one of these schemes, `LIST` of digest, sasl, "+
			"x509 (enforce.auth.schemes)")
}

func (s *Common) registerAdmin(f *pflag.FlagSet) {
	a := &s.listeners.Admin
	f.StringVar(&a.UsersFile, "admin-users", "", "who may ask the admin listener, a YAML `FILE` of "+
		"users with a role and a token or certificate; a changed file\n"+
		"is taken over without a restart. Without it, other machines get /healthz, /readyz and "+
		"/metrics alone")
	f.StringVar(&a.CertFile, "admin-tls-cert", "", "the certificate for TLS on --admin-listen, a "+
		"PEM `FILE` with its chain; plain HTTP stays for the three paths")
	f.StringVar(&a.KeyFile, "admin-tls-key", "", "the key of --admin-tls-cert, a PEM `FILE`")
	f.StringVar(&a.CAFile, "admin-tls-ca", "", "who signs the certificates of --admin-users, a "+
		"PEM `FILE`")
	f.StringSliceVar(&a.Hosts, "admin-hosts", nil, "names under which the admin listener is asked "+
		"on this machine, a `LIST`, besides localhost, the host's name and addresses")
	f.StringVar(&a.OpenDiscovery, "admin-open-discovery", "none", "`ACCESS` to HTTP service discovery "+
		"without credentials: none, read, or register (also register\n"+
		"and deregister instances); the rest of the admin listener stays protected")
}

func (s *Common) registerDNS(f *pflag.FlagSet) {
	d := &s.listeners.DNS
	f.StringVar(&s.listeners.DNSListen, "dns-listen", "",
		"serve DNS for the services below /services at "+
			"`HOST:PORT`, over UDP and TCP; empty disables DNS")
	f.StringVar(&d.Domain, "dns-domain", "services.strata", "the DNS `DOMAIN` of services: "+
		"/services/api is api.DOMAIN")
	f.DurationVar(&d.TTL, "dns-ttl", 5*time.Second, "the TTL of DNS records, a `DURATION` in "+
		"whole seconds")
	f.StringVar(&d.Zone, "dns-zone", "", "the `ZONE` of DNS clients; responses prefer instances "+
		"in this zone")
	f.StringSliceVar(&d.NameServers, "dns-nameservers", nil, "the `NAMES` of the servers to which "+
		"--dns-domain is delegated\n(default: ns.DOMAIN)")
	f.IntVar(&d.Rate, "dns-rate", 1000, "limit each remote address to `N` UDP responses per "+
		"second; further queries must use TCP. 0 disables the limit")
}

// ServerConfig returns the configuration of the listeners.
func (s *Common) ServerConfig() server.Config {
	c := s.listeners
	// A zero flag disables these, whereas a zero field selects the default.
	c.DNS.TTL, c.DNS.Rate = cmp.Or(c.DNS.TTL, -1), cmp.Or(c.DNS.Rate, -1)
	return c
}

// complete fills in derived values and validates the settings.
func (s *Common) complete() error {
	c := &s.listeners
	for i, w := range c.ZK.FourLetterWords {
		c.ZK.FourLetterWords[i] = strings.TrimSpace(w)
	}
	if c.ZK.ClientAuth == "" { // so that --check prints the effective value
		if c.ZK.ClientAuth = "none"; c.ZK.CAFile != "" {
			c.ZK.ClientAuth = "need"
		}
	}
	var wrong validation.Errors
	wrong.AddIf(c.ZK.MaxFrame == 0, "--max-frame 0: want at least 1024 bytes")
	wrong.AddIf(c.ZK.ClientMemory == 0, "--client-memory 0: want 16 times --max-frame or more")
	wrong.AddIf(c.DNS.Domain == "", "--dns-domain is empty: want a domain like services.strata")
	wrong.Add(WithFlagNames(s.ServerConfig().Validate()))
	wrong.AddIf(c.AdminListen == "" && c.Admin.UsersFile != "",
		"--admin-users is for the admin listener: set --admin-listen")
	wrong.AddIf(c.DNS.TTL < 0 || c.DNS.TTL%time.Second != 0, "--dns-ttl %v: want whole seconds",
		c.DNS.TTL)
	wrong.AddIf(c.DNS.Rate < 0, "--dns-rate %d: want a number, 0 for no limit", c.DNS.Rate)
	to, err := url.Parse(s.TraceTo)
	wrong.AddIf(s.TraceTo != "" && (err != nil || to.Host == "" || to.Scheme != "http" &&
		to.Scheme != "https"), "--trace-to %q: want a URL like http://127.0.0.1:4318", s.TraceTo)
	wrong.AddIf(s.logFormat != "text" && s.logFormat != "json",
		"--log-format %q: want text or json",
		s.logFormat)
	return wrong.Err()
}
