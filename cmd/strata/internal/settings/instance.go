package settings

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/lazyre"
	"github.com/strata-coord/strata/tiers"
)

// ServiceDir returns the znode path of a service, given its name or an absolute path.
func ServiceDir(name string) (string, error) {
	path := name
	if !strings.HasPrefix(name, "/") {
		path = "/services/" + name
	}
	if path == "/" || !tiers.ValidPath(path) {
		return "", fmt.Errorf(
			"invalid service name %q: want a name such as api, or a path such as /services/api",
			name)
	}
	return path, nil
}

// InstanceFlags describe a service instance and its health check, as flags of "strata services
// register" or as keys of a services entry.
type InstanceFlags struct {
	instance discovery.Instance
	check    checkFlags
}

// checkFlags configure the health check.
type checkFlags struct {
	http, https, command string
	tcp, tls, grpc       bool // tls and grpc together select gRPC over TLS

	service string // the gRPC service to check; empty for the whole server
	ca      string
	check   discovery.Check // the options that all kinds of check share

	serverName string
	headers    []string // each "Name: value"
}

// Register adds the options of an instance to f.
func (r *InstanceFlags) Register(f *pflag.FlagSet) {
	f.SortFlags = false
	i, x := &r.instance, &r.check
	f.StringVar(&i.ID, "id", "", "instance `ID`, unique within the service (default: HOST:PORT)")
	f.StringVar(&i.Zone, "zone", "",
		"`ZONE` of the instance; callers prefer instances in their own zone")
	f.StringVar(&i.Version, "version", "", "application `VERSION` of the instance")
	f.Float64Var(&i.Weight, "weight", 1,
		"relative load-balancing weight `N` of the instance, from 0.001 to 1000")
	f.StringToIntVar(&i.Ports, "port", nil,
		"additional named port of the instance, as `NAME=PORT`; repeatable")
	f.StringToStringVar(&i.Meta, "meta", nil,
		"instance metadata, as `KEY=VALUE`; repeatable")

	f.StringVar(&x.http, "check-http", "",
		"check that an HTTP request for `PATH`, such as /healthz, returns a 2xx status")
	f.StringVar(&x.https, "check-https", "",
		"check that an HTTPS request for `PATH` returns a 2xx status")
	f.BoolVar(&x.tcp, "check-tcp", false, "check that the instance accepts TCP connections")
	f.BoolVar(&x.tls, "check-tls", false, "check that the instance completes a TLS handshake")
	f.BoolVar(&x.grpc, "check-grpc", false,
		"check that the gRPC health service reports SERVING; add --check-tls to use TLS")
	f.StringVar(&x.service, "check-service", "",
		"gRPC `SERVICE` for --check-grpc to query (default: the whole server)")
	f.StringVar(&x.command, "check-command", "",
		"shell `COMMAND` to run: exit status 0 passes and others fail, except that 1 is only a warning if the first line of stdout contains WARNING")

	f.StringVar(&x.check.Port, "check-port", "",
		"run the check against the --port with this `NAME`")
	f.StringVar(&x.ca, "check-ca", "",
		"PEM `FILE` of the CA that verifies the instance's certificate (default: system roots)")
	f.StringVar(&x.serverName, "check-server-name", "", "TLS server `NAME` to send and verify (default: the Host header, or else HOST)")
	f.StringArrayVar(&x.headers, "check-header", nil,
		"`HEADER` for --check-http or --check-https, as 'Name: value'; repeatable")

	cli.DurationVar(f, &x.check.Every, "check-every", 5*time.Second,
		"`DURATION` between checks")
	cli.DurationVar(f, &x.check.Timeout, "check-timeout", 0,
		"`DURATION` after which a check times out (default: --check-every, at least 1s)")
	f.IntVar(&x.check.Failures, "check-failures", 1,
		"consider the instance unhealthy after `N` consecutive failed checks")
	f.IntVar(&x.check.Passes, "check-passes", 1,
		"consider the instance healthy again after `N` consecutive successful checks")
	f.BoolVar(&x.check.Mark, "check-mark", false,
		"mark an unhealthy instance as critical instead of deregistering it")
}

// Read validates the flags, and returns the instance at address. It needs no cluster.
func (r *InstanceFlags) Read(address string, flags *pflag.FlagSet) (discovery.Instance, error) {
	i := r.instance
	if err := discovery.CheckAddr(address); err != nil {
		return i, fmt.Errorf("%w: specify the address that callers connect to, such as 10.0.0.5:9090", err)
	}
	i.Addr, i.ID = address, cmp.Or(i.ID, address)
	if strings.Contains(i.ID, "/") || !tiers.ValidPath("/"+i.ID) {
		return i, fmt.Errorf("--id %q is not a valid znode name", i.ID)
	}

	if !(i.Weight >= 0.001 && i.Weight <= 1000) {
		return i, fmt.Errorf("--weight %v: want 0.001 to 1000; to stop requests to an instance, drain it", i.Weight)
	}
	if text, ok := i.Meta["weight"]; !cli.FlagGiven(flags.Lookup("weight")) {
		i.Weight = 0 // unset, so that the flag's default does not override --meta weight=N
		if n, err := strconv.ParseFloat(strings.TrimSpace(text), 64); ok && (err != nil || !(n > 0)) {
			return i, fmt.Errorf("--meta weight=%q: want a number from 0.001 to 1000; to stop requests to an instance, drain it", text)
		}
	}

	for name, port := range i.Ports {
		if port < 1 || port > math.MaxUint16 {
			return i, fmt.Errorf("--port %q is %d: want 1 to 65535", name, port)
		}
	}
	if port := r.check.check.Port; port != "" && i.Ports[port] == 0 {
		return i, fmt.Errorf("--check-port %s: there is no --port %s=PORT", port, port)
	}
	var err error
	i.Check, err = r.check.read()
	return i, err
}

func (x *checkFlags) read() (discovery.Check, error) {
	all := x.check
	if all.Every <= 0 || all.Timeout < 0 || all.Failures < 1 || all.Passes < 1 {
		return all, errors.New(
			"--check-every, --check-timeout, --check-failures and --check-passes must be positive")
	}
	if all.Timeout == 0 { // unlike the library's default, the flag's does not depend on the health
		all.Timeout = max(all.Every, time.Second)
	}

	config, err := x.tlsConfig()
	if err != nil {
		return all, err
	}
	header, err := x.parseHeaders()
	if err != nil {
		return all, err
	}

	var found []discovery.Check
	for _, path := range []string{x.http, x.https} {
		if path != "" && !strings.HasPrefix(path, "/") {
			return all, fmt.Errorf("invalid path %q: --check-http and --check-https take a URL path, such as /healthz", path)
		}
	}
	if x.http != "" {
		found = append(found, discovery.HTTPWithHeader(x.http, header, all.Every))
	}
	if x.https != "" {
		found = append(found, discovery.HTTPSWithHeader(x.https, config, header, all.Every))
	}
	if x.tcp {
		found = append(found, discovery.TCP("", all.Every))
	}
	switch {
	case x.grpc:
		found = append(found, discoverygrpc.Health(x.service, all.Every,
			grpc.WithTransportCredentials(x.grpcCredentials(config))))
	case x.service != "":
		return all, errors.New("--check-service requires --check-grpc")
	case x.tls:
		found = append(found, discovery.TLS(config, all.Every))
	}
	if x.command != "" {
		if _, err := exec.LookPath("sh"); err != nil && runtime.GOOS == "windows" {
			return all, fmt.Errorf("--check-command needs a Unix shell: %w: add the sh of Git for Windows to PATH, or use another check", err)
		}
		found = append(found, discovery.Command(all.Every, "sh", "-c", x.command))
	}
	switch {
	case len(found) > 1:
		return all, errors.New("--check-http, --check-https, --check-tcp, --check-tls, --check-grpc and --check-command are mutually exclusive")
	case len(found) == 0:
		return discovery.Check{}, nil
	}
	all.Ask, all.Probe = found[0].Ask, found[0].Probe
	return all, nil
}

// grpcCredentials returns the transport credentials of the gRPC health check.
func (x *checkFlags) grpcCredentials(config *tls.Config) credentials.TransportCredentials {
	if x.tls {
		return credentials.NewTLS(config)
	}
	return insecure.NewCredentials()
}

// headerPattern matches an HTTP header line: a token, a colon and a value without control
// characters other than tab.
var headerPattern = lazyre.New(
	"^([0-9A-Za-z!#$%&'*+.^_`|~-]+):([^\\x00-\\x08\\x0a-\\x1f\\x7f]*)$")

// parseHeaders returns the headers given by --check-header. Its errors omit their text, which may
// contain credentials.
func (x *checkFlags) parseHeaders() (http.Header, error) {
	if len(x.headers) > 0 && x.http == "" && x.https == "" {
		return nil, errors.New("--check-header requires --check-http or --check-https")
	}
	header := make(http.Header)
	for n, line := range x.headers {
		match := headerPattern().FindStringSubmatch(line)
		if match == nil {
			return nil, fmt.Errorf("--check-header number %d is invalid: want 'Name: value' on one line", n+1)
		}
		header.Add(match[1], strings.TrimSpace(match[2]))
	}
	return header, nil
}

// tlsConfig returns the TLS configuration of the check.
func (x *checkFlags) tlsConfig() (*tls.Config, error) {
	switch {
	case x.serverName != "" && x.https == "" && !x.tls:
		return nil, errors.New("--check-server-name requires --check-https or --check-tls")
	case strings.ContainsAny(x.serverName, ":/ ") && net.ParseIP(x.serverName) == nil:
		return nil, fmt.Errorf("--check-server-name %q: want a host name without a scheme or port, like api.example.com", x.serverName)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: x.serverName}
	if x.ca == "" {
		return config, nil
	}
	pem, err := os.ReadFile(x.ca)
	if err != nil {
		return nil, fmt.Errorf("--check-ca: %w", err)
	}
	roots, revoked, err := certs.ParseIntactCA(pem)
	if err != nil {
		return nil, fmt.Errorf("--check-ca %s: %w", x.ca, err)
	}
	config.RootCAs, config.VerifyConnection = roots, revoked.Verify
	return config, nil
}
