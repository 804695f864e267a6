package settings

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"
	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/charmap"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/ensemble"
	"github.com/strata-coord/strata/internal/validation"
)

// latin1 decodes Java properties, which are in ISO 8859-1 unless they are valid UTF-8.
func latin1(text []byte) ([]byte, error) {
	if utf8.Valid(text) {
		return text, nil
	}
	return charmap.ISO8859_1.NewDecoder().Bytes(text)
}

// IsZooCfg distinguishes a Java properties file from YAML by its first significant line.
func IsZooCfg(src []byte) bool {
	for line := range bytes.Lines(src) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' || line[0] == '!' {
			continue
		}
		i := bytes.IndexAny(line, "=: ")
		return i > 0 && line[i] != ':' && bytes.HasPrefix(bytes.TrimSpace(line[i:]), []byte("="))
	}
	return false
}

// zooKeys maps zoo.cfg keys to equivalent flags, with a conversion for the value.
var zooKeys = map[string]struct {
	flag  string
	value func(string) (string, error)
}{
	"tickTime":                        {"tick", milliseconds},
	"minSessionTimeout":               {"min-session-timeout", milliseconds},
	"maxSessionTimeout":               {"max-session-timeout", milliseconds},
	"maxClientCnxns":                  {"max-client-connections", unchanged},
	"maxCnxns":                        {"max-connections", unchanged},
	"jute.maxbuffer":                  {"max-frame", integer},
	"4lw.commands.whitelist":          {"four-letter-words", unchanged},
	"znode.container.checkIntervalMs": {"container-check-interval", milliseconds},
	"enforceQuota":                    {"enforce-quota", boolean},
	"reconfigEnabled":                 {"reconfig-enabled", boolean},
	"DigestAuthenticationProvider.superDigest": {"super-digest", unchanged},
	"X509AuthenticationProvider.superUser":     {"x509-super-user", unchanged},
	"client.portUnification":                   {"zk-port-unification", boolean},
	"admin.snapshot.enabled":                   {"admin-backup", boolean},
	"admin.restore.enabled":                    {"admin-restore", boolean},
	"ssl.clientAuth":                           {"tls-client-auth", lower},
	"ssl.trustStore.location":                  {"tls-ca", pemFile},
}

// These zoo.cfg keys do not map directly to one flag.
const (
	zooDataDir       = "dataDir"
	zooClientPort    = "clientPort"
	zooClientAddress = "clientPortAddress"
	zooSecurePort    = "secureClientPort"
	zooSecureAddress = "secureClientPortAddress"
	zooAdminPort     = "admin.serverPort"
	zooAdminAddress  = "admin.serverAddress"
	zooAdminEnabled  = "admin.enableServer"
	zooKeyStore      = "ssl.keyStore.location"
	zooDynamicFile   = "dynamicConfigFile"
	zooNeedSASL      = "sessionRequireClientSASLAuth"
	zooEnforced      = "enforce.auth.enabled"
	zooSchemes       = "enforce.auth.schemes"
)

// zooFile holds the state of translating a zoo.cfg into flags.
type zooFile struct {
	path    string
	src     []byte // the file's content, converted to UTF-8
	flags   *pflag.FlagSet
	p       *properties.Properties
	used    map[string]bool // the keys that were applied
	servers []ensemble.Server
}

// readZooCfg sets the flags that are not on the command line from a zoo.cfg. It returns
// warnings, such as the keys that Strata ignores. Errors name the file and the key.
func readZooCfg(path string, src []byte, flags *pflag.FlagSet) (notes []string, err error) {
	if src, err = latin1(src); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	z := &zooFile{path: path, src: src, flags: flags, used: make(map[string]bool)}
	load := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	if z.p, err = load.LoadBytes(src); err != nil {
		return nil, fmt.Errorf("%s is not a zoo.cfg: %w", path, err)
	}
	errs := z.misspelt()
	if err := z.mergeDynamicFile(&load); err != nil {
		errs.Add(err)
		return nil, errs
	}
	for _, key := range z.p.Keys() {
		k, ok := zooKeys[strings.TrimPrefix(key, "zookeeper.")]
		if !ok {
			continue
		}
		text, err := k.value(z.get(key))
		if err == nil {
			err = z.set(k.flag, text)
		}
		errs.Add(z.annotateError(key, err))
	}
	for _, f := range []func() error{z.setData, z.setClients, z.setSecure, z.setEnforced,
		z.setKerberos, z.setAdmin, z.setMembers} {
		errs.Add(f())
	}
	if len(errs) == 0 && len(z.used) == 0 {
		errs.AddIf(true, "%s: the file has zoo.cfg syntax but contains no supported keys: check "+
			"the --config path", path)
	}
	if len(errs) > 0 {
		return nil, errs
	}
	// Unless --route is given, route all paths to the strong tier, because users of a zoo.cfg
	// expect ZooKeeper's consistency guarantees everywhere.
	if f := flags.Lookup("route"); !f.Changed {
		if err := f.Value.(pflag.SliceValue).Replace([]string{"/=strong"}); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	var ignored []string
	for _, key := range z.p.Keys() {
		if !z.used[key] {
			ignored = append(ignored, key)
		}
	}
	if len(ignored) > 0 {
		notes = append(notes, IgnoredKeysNote+strings.Join(ignored, " "))
	}
	if note := z.missingSASLNote(); note != "" {
		notes = append(notes, note)
	}
	return notes, nil
}

// IgnoredKeysNote starts the note that lists the unused keys of a zoo.cfg, separated by spaces.
const IgnoredKeysNote = "ignoring unsupported zoo.cfg keys: "

// get returns the value of a key and marks the key as used.
func (z *zooFile) get(key string) string {
	if _, ok := z.p.Get(key); ok {
		z.used[key] = true
	}
	return strings.TrimSpace(z.p.GetString(key, ""))
}

// set sets a flag unless it is on the command line.
func (z *zooFile) set(flag, value string) error {
	f := z.flags.Lookup(flag)
	if f.Changed {
		return nil
	}
	cli.MarkInFile(f)
	return setFlag(f, value)
}

// annotateError adds the file, line and key to err. It returns nil if err is nil.
func (z *zooFile) annotateError(key string, err error) error {
	if err == nil {
		return nil
	}
	if value, _ := z.p.Get(key); strings.Contains(value, " #") {
		err = fmt.Errorf("%w (a comment needs a line of its own)", err)
	}
	line := 0
	for text := range bytes.Lines(z.src) {
		line++
		rest, found := bytes.CutPrefix(bytes.TrimSpace(text), []byte(key))
		if found && (len(rest) == 0 || bytes.ContainsAny(rest[:1], "=: \t")) {
			return fmt.Errorf("%s:%d: %s: %w", z.path, line, key, err)
		}
	}
	return fmt.Errorf("%s: %s: %w", z.path, key, err) // the key is in dynamicConfigFile
}

// misspelt returns an error for each zoo.cfg key that differs from a supported key only in case or
// syntax, and would otherwise be ignored.
func (z *zooFile) misspelt() (errs validation.Errors) {
	known := []string{
		zooDataDir, zooClientPort, zooClientAddress, zooSecurePort, zooSecureAddress, zooAdminPort,
		zooAdminAddress, zooAdminEnabled,
		zooKeyStore, zooDynamicFile, zooNeedSASL, zooEnforced, zooSchemes,
	}
	for key := range zooKeys {
		known = append(known, key)
	}
	for _, key := range z.p.Keys() {
		bare := strings.TrimPrefix(key, "zookeeper.")
		if slices.Contains(known, bare) {
			continue
		}
		if i := slices.IndexFunc(known, func(k string) bool {
			return strings.EqualFold(k,
				bare)
		}); i >= 0 {
			errs.Add(z.annotateError(key,
				fmt.Errorf("unknown key: the correct spelling is %s", known[i])))
		} else if z.flags.Lookup(key) != nil {
			value, _ := z.p.Get(key)
			errs.Add(z.annotateError(key,
				fmt.Errorf("this is a Strata setting, not a zoo.cfg key: write "+
					"\"%s: %s\", and use YAML syntax throughout the file", key, value)))
		}
	}
	return errs
}

// getBool returns the value of a boolean key, or false if the key is absent.
func (z *zooFile) getBool(key string) (bool, error) {
	if z.get(key) == "" {
		return false, nil
	}
	text, err := boolean(z.get(key))
	return text == "true", z.annotateError(key, err)
}

// port returns a port number, or "" if the key is absent.
func (z *zooFile) port(key string) (string, error) {
	text := z.get(key)
	if n, err := strconv.ParseUint(text, 10, 16); text != "" && (err != nil || n == 0) {
		return "", z.annotateError(key, fmt.Errorf("invalid port %q", text))
	}
	return text, nil
}

// mergeDynamicFile adds the keys of the file that dynamicConfigFile names, if any.
func (z *zooFile) mergeDynamicFile(load *properties.Loader) error {
	path := z.get(zooDynamicFile)
	if path == "" {
		return nil
	}
	p, err := load.LoadFile(path)
	if err != nil {
		return z.annotateError(zooDynamicFile, err)
	}
	p.Delete("version")
	z.p.Merge(p)
	return nil
}

// setData sets the data directory to a subdirectory of the zoo.cfg's dataDir, which leaves
// ZooKeeper's own files untouched.
func (z *zooFile) setData() error {
	if dir := z.get(zooDataDir); dir != "" {
		if strings.Contains(dir, " #") {
			return z.annotateError(zooDataDir, fmt.Errorf("%q", dir))
		}
		return z.set("data-dir", filepath.Join(dir, "strata"))
	}
	return nil
}

func (z *zooFile) setClients() error {
	port, err := z.port(zooClientPort)
	if port == "" || err != nil {
		return err
	}
	return z.set("zk-listen", net.JoinHostPort(z.get(zooClientAddress), port))
}

func (z *zooFile) setSecure() error {
	port, err := z.port(zooSecurePort)
	if err != nil {
		return err
	}
	if port != "" {
		if err := z.set("zk-tls-listen", net.JoinHostPort(z.get(zooSecureAddress),
			port)); err != nil {
			return err
		}
	}
	store := z.get(zooKeyStore)
	if store == "" {
		return nil
	}
	if store, err = pemFile(store); err != nil {
		return z.annotateError(zooKeyStore, err)
	}
	return errors.Join(z.set("tls-cert", store), z.set("tls-key", store))
}

// setEnforced converts the zoo.cfg keys that make authentication mandatory to flags. Ignoring them
// would admit unauthenticated clients.
func (z *zooFile) setEnforced() error {
	var schemes []string
	needed, err := z.getBool(zooNeedSASL)
	enforced, enforcedErr := z.getBool(zooEnforced)
	if err := errors.Join(err, enforcedErr); err != nil {
		return err
	}
	if needed {
		schemes = append(schemes, "sasl")
	}
	if list := z.get(zooSchemes); enforced {
		if list == "" {
			return z.annotateError(zooEnforced, fmt.Errorf(
				"authentication is enforced, but %s lists no scheme", zooSchemes))
		}
		schemes = append(schemes, list)
	}
	if len(schemes) == 0 {
		return nil
	}
	return z.set("enforce-auth-schemes", strings.Join(schemes, ","))
}

func (z *zooFile) setAdmin() error {
	if enabled, err := z.getBool(zooAdminEnabled); err != nil || !enabled &&
		z.get(zooAdminEnabled) != "" {
		return errors.Join(err, z.set("admin-listen", ""))
	}
	host := z.get(zooAdminAddress)
	port, err := z.port(zooAdminPort)
	if err != nil {
		return err
	}
	if host == "" && port == "" {
		return nil
	}
	if port == "" {
		port = "8080"
	}
	if host == "" { // default to loopback, whereas ZooKeeper listens on all addresses
		host = "127.0.0.1"
	}
	return z.set("admin-listen", net.JoinHostPort(host, port))
}

// setMembers derives the membership from the server.N lines and the myid file.
func (z *zooFile) setMembers() error {
	for _, key := range z.p.Keys() {
		if strings.HasPrefix(key, "server.") {
			s, err := ensemble.Parse(key + "=" + z.get(key))
			if err != nil {
				return z.annotateError(key, err)
			}
			z.servers = append(z.servers, s)
		}
	}
	if len(z.servers) == 0 {
		return nil
	}
	me, err := z.localServer()
	if err != nil {
		return fmt.Errorf("%s: %w", z.path, err)
	}
	var join []string
	voters := 0
	for _, s := range z.servers {
		if !s.Observer { // bootstrap waits for every join address, so omit observers
			join = append(join, s.Peers[0].Addr())
			voters++
		}
	}
	role, expect := string(coord.Voter), voters
	if me.Observer {
		role, expect = string(coord.Replica), 1
	}
	for _, f := range [][2]string{
		{"name", "server." + strconv.FormatInt(me.ID, 10)}, {"bind", me.Peers[0].Addr()},
		{"join", strings.Join(join, ",")}, {"bootstrap-expect", strconv.Itoa(expect)},
		{"role", role},
	} {
		if err := z.set(f[0], f[1]); err != nil {
			return err
		}
	}
	if me.Client != "" && z.get(zooClientPort) == "" {
		return z.set("zk-listen", me.Client)
	}
	return nil
}

// localServer returns the server.N entry whose ID is stored in dataDir/myid.
func (z *zooFile) localServer() (ensemble.Server, error) {
	path := filepath.Join(z.get(zooDataDir), "myid")
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return ensemble.Server{}, fmt.Errorf(
			"the file has server.ID lines, so %s must exist and contain this server's ID", path)
	}
	if err != nil {
		return ensemble.Server{}, fmt.Errorf("read this server's ID: %w", err)
	}
	id, err := ensemble.ParseID(string(b))
	if err != nil {
		return ensemble.Server{}, fmt.Errorf("%s: %w", path, err)
	}
	i := slices.IndexFunc(z.servers, func(s ensemble.Server) bool { return s.ID == id })
	if i < 0 {
		return ensemble.Server{}, fmt.Errorf(
			"%s contains ID %d, but there is no server.%d line", path,
			id, id)
	}
	return z.servers[i], nil
}

func unchanged(text string) (string, error) { return text, nil }

// boolean accepts true and false in any case. Java would read other words as false.
func boolean(text string) (string, error) {
	if !strings.EqualFold(text, "true") && !strings.EqualFold(text, "false") {
		return "", fmt.Errorf("%q: want true or false", text)
	}
	return strings.ToLower(text), nil
}

func lower(text string) (string, error) { return strings.ToLower(text), nil }

func milliseconds(text string) (string, error) {
	if n, err := strconv.ParseInt(text, 10, 32); err == nil {
		if n == -1 { // in ZooKeeper, -1 selects the default
			n = 0
		}
		return strconv.FormatInt(n, 10) + "ms", nil
	}
	return "", fmt.Errorf("%q is not a number of milliseconds", text)
}

// integer converts a decimal or hexadecimal Java integer to decimal.
func integer(text string) (string, error) {
	n, err := strconv.ParseInt(text, 0, 32)
	if err != nil {
		return "", fmt.Errorf("%q is not a number", text)
	}
	return strconv.FormatInt(n, 10), nil
}

// pemFile rejects key stores that are not PEM files.
func pemFile(path string) (string, error) {
	if !strings.EqualFold(filepath.Ext(path), ".pem") {
		return "", fmt.Errorf("%s: Strata reads PEM files: convert the store (keytool -exportcert "+
			"-rfc, openssl pkcs12)", path)
	}
	return path, nil
}
