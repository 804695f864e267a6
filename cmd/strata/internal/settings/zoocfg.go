package settings

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/magiconair/properties"
	"github.com/spf13/pflag"
	"golang.org/x/text/encoding/charmap"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/text/confparse"
)

// latin1 decodes Java properties, which are in ISO 8859-1 unless they are valid UTF-8.
func latin1(text []byte) ([]byte, error) {
	if utf8.Valid(text) {
		return text, nil
	}
	return charmap.ISO8859_1.NewDecoder().Bytes(text)
}

// IsZooCfg distinguishes a Java properties file from YAML. It is one if its first significant line
// has the form KEY=VALUE or, since both formats allow KEY: VALUE, if it has several of ZooKeeper's
// keys and none of Strata's.
func IsZooCfg(src []byte) bool {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	new(Member).Register(flags)
	first, known := true, 0
	for line := range bytes.Lines(src) {
		line = bytes.TrimSpace(line)
		if len(line) == 0 || line[0] == '#' || line[0] == '!' {
			continue
		}
		i := bytes.IndexAny(line, "=: \t")
		switch {
		case i <= 0:
		case first && bytes.HasPrefix(bytes.TrimSpace(line[i:]), []byte("=")):
			return true
		case flags.Lookup(string(line[:i])) != nil:
			return false
		case ruleFor(string(line[:i])) != nil:
			known++
		}
		first = false
	}
	return known > 1
}

// zooPrefix turns a zoo.cfg key into the name of a JVM property. ZooKeeper adds it to most keys, and
// therefore ignores a key that already has it.
const zooPrefix = "zookeeper."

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

// zooWords is the zoo.cfg key that lists the enabled four-letter commands.
const zooWords = "4lw.commands.whitelist"

// zooFile holds the state of translating a zoo.cfg into flags.
type zooFile struct {
	path  string
	src   []byte // the file's content, converted to UTF-8
	flags *pflag.FlagSet
	p     *properties.Properties
	used  map[string]bool // the keys that were applied

	adminDisabled bool // by admin.enableServer, and no flag overrides that
}

// parseZooCfg parses a zoo.cfg, and merges the dynamic configuration file that it names.
func parseZooCfg(path string, src []byte) (_ *zooFile, err error) {
	if src, err = latin1(src); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	z := &zooFile{path: path, src: src, used: make(map[string]bool)}
	load := properties.Loader{Encoding: properties.UTF8, DisableExpansion: true}
	if z.p, err = load.LoadBytes(src); err != nil {
		return nil, fmt.Errorf("%s is not a zoo.cfg: %w", path, err)
	}
	return z, z.mergeDynamicFile(&load)
}

// readZooCfg sets the flags that are not on the command line from a zoo.cfg. Errors name the file
// and the key.
func readZooCfg(path string, src []byte, flags *pflag.FlagSet) (*zooFile, error) {
	z, err := parseZooCfg(path, src)
	if err != nil {
		return nil, err
	}
	z.flags = flags
	errs := z.misspelt()
	for _, f := range []func() error{z.setData, z.setClients, z.setEnforced, z.setAdmin, z.setMembers} {
		errs.Add(f())
	}
	// The conditions of the later rules depend on the flags that the earlier ones set.
	for i := range zooRules {
		errs.Add(z.apply(&zooRules[i]))
	}
	errs.Add(z.setKeyStore())
	if len(errs) == 0 && len(z.used) == 0 {
		errs.AddIf(true, "%s: the file has zoo.cfg syntax but contains no supported keys: check the --config path", path)
	}
	if len(errs) > 0 {
		return nil, errs
	}
	// Route to the strong tier all paths that --route does not name, because users of a zoo.cfg
	// expect ZooKeeper's consistency guarantees everywhere.
	var routes []string
	list := flags.Lookup("route").Value.(pflag.SliceValue)
	if flags.Changed("route") {
		routes = list.GetSlice()
	}
	if !slices.ContainsFunc(routes, func(r string) bool { return strings.HasPrefix(r, "/=") }) {
		if err := list.Replace(append(routes, "/=strong")); err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
	}
	return z, nil
}

// apply sets the flag of a rule, if it has one and the file has its key.
func (z *zooFile) apply(r *zooRule) error {
	if r.flag == "" || r.when != nil && !r.when(z) {
		return nil
	}
	var errs confparse.Errors
	for _, key := range z.p.Keys() {
		if key != r.keys && (!r.strict && !r.prefixed || key != zooPrefix+r.keys) {
			continue
		}
		text := z.get(key)
		if z.flags.Changed(r.flag) || text == "" && !r.strict {
			continue
		}
		var err error
		if r.value != nil {
			text, err = r.value(text)
		}
		if err == nil {
			err = z.set(r.flag, text)
		}
		errs.Add(z.annotateError(key, err))
	}
	return errs.Err()
}

// peek returns the value of a key, or "".
func (z *zooFile) peek(key string) string { return strings.TrimSpace(z.p.GetString(key, "")) }

// get is like peek, and marks the key as used.
func (z *zooFile) get(key string) string {
	if _, ok := z.p.Get(key); ok {
		z.used[key] = true
	}
	return z.peek(key)
}

func (z *zooFile) flagValue(name string) string { return z.flags.Lookup(name).Value.String() }

// overridden reports whether a flag is on the command line, and if so marks the keys that it
// replaces as used, whatever their values.
func (z *zooFile) overridden(flag string, keys ...string) bool {
	if !z.flags.Changed(flag) {
		return false
	}
	for _, key := range keys {
		z.get(key)
	}
	return true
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
func (z *zooFile) misspelt() (errs confparse.Errors) {
	var known []string
	for _, r := range zooRules {
		if r.strict {
			known = append(known, strings.Fields(r.keys)...)
		}
	}
	for _, key := range z.p.Keys() {
		bare := strings.TrimPrefix(key, zooPrefix)
		if slices.Contains(known, bare) {
			continue
		}
		differsInCase := func(k string) bool { return strings.EqualFold(k, bare) }
		if i := slices.IndexFunc(known, differsInCase); i >= 0 {
			errs.Add(z.annotateError(key,
				fmt.Errorf("unknown key: the correct spelling is %s", known[i])))
		} else if z.flags.Lookup(key) != nil {
			value, _ := z.p.Get(key)
			errs.Add(z.annotateError(key,
				fmt.Errorf("this is a Strata setting, not a zoo.cfg key: write \"%s: %s\", and use YAML syntax throughout the file", key, value)))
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
	if dir := z.get(zooDataDir); dir != "" && !z.overridden("data-dir") {
		if strings.Contains(dir, " #") {
			return z.annotateError(zooDataDir, fmt.Errorf("%q", dir))
		}
		return z.set("data-dir", filepath.Join(dir, "strata"))
	}
	return nil
}

func (z *zooFile) setClients() error {
	return errors.Join(z.setListener("zk-listen", zooClientAddress, zooClientPort),
		z.setListener("zk-tls-listen", zooSecureAddress, zooSecurePort))
}

func (z *zooFile) setListener(flag, hostKey, portKey string) error {
	if z.overridden(flag, hostKey, portKey) {
		return nil
	}
	port, err := z.port(portKey)
	if port == "" || err != nil {
		return err
	}
	return z.set(flag, net.JoinHostPort(strings.Trim(z.get(hostKey), "[]"), port))
}

// setKeyStore configures the server's certificate, if a port accepts TLS.
func (z *zooFile) setKeyStore() error {
	if !hasTLS(z) {
		return nil
	}
	// The default plaintext listener would admit local clients without a certificate.
	if z.get(zooSecurePort) != "" && !cli.FlagGiven(z.flags.Lookup("zk-listen")) &&
		z.flagValue("zk-port-unification") != "true" {
		if err := z.set("zk-listen", ""); err != nil {
			return err
		}
	}
	store := z.get(zooKeyStore)
	if store == "" {
		return nil
	}
	return errors.Join(z.set("tls-cert", store), z.set("tls-key", store))
}

// setEnforced converts the zoo.cfg keys that make authentication mandatory to flags. Ignoring them
// would admit unauthenticated clients.
func (z *zooFile) setEnforced() error {
	if z.overridden("enforce-auth-schemes", zooNeedSASL, zooEnforced, zooSchemes) {
		return nil
	}
	var schemes []string
	needed, err := z.getBool(zooNeedSASL)
	enforced, enforcedErr := z.getBool(zooEnforced)
	if err := errors.Join(err, enforcedErr); err != nil {
		return err
	}
	if needed {
		schemes = append(schemes, "sasl")
	}
	if list := splitList(z.get(zooSchemes)); enforced {
		if len(list) == 0 {
			return z.annotateError(zooEnforced, fmt.Errorf(
				"authentication is enforced, but %s lists no scheme", zooSchemes))
		}
		schemes = append(schemes, list...)
	}
	if len(schemes) == 0 {
		return nil
	}
	return z.set("enforce-auth-schemes", strings.Join(schemes, ","))
}

func (z *zooFile) setAdmin() error {
	if z.overridden("admin-listen", zooAdminEnabled, zooAdminAddress, zooAdminPort) {
		return nil
	}
	if enabled, err := z.getBool(zooAdminEnabled); err != nil || !enabled &&
		z.get(zooAdminEnabled) != "" {
		z.adminDisabled = true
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
	// Default to loopback, whereas ZooKeeper listens on all addresses.
	return z.set("admin-listen", net.JoinHostPort(cmp.Or(host, "127.0.0.1"), cmp.Or(port, "8080")))
}
