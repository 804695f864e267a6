package settings

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/internal/text/lazyre"
)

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

func (x *checkFlags) register(f *pflag.FlagSet) {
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
		"PEM `FILE` of the CA that verifies the instance's certificate (default: system roots); reloaded on change")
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

// unusedOptionError reports an option of a check that would have no effect. Without the intended
// check, a dead instance could be ready.
type unusedOptionError struct{ option, requires string }

func (e *unusedOptionError) Error() string {
	return fmt.Sprintf("--%s has no effect, because it requires %s: add that, or remove the option",
		e.option, e.requires)
}

// checkSelection returns an error if several checks are selected, and an *unusedOptionError if the
// selected one, or the lack of one, leaves an option unused.
func (x *checkFlags) checkSelection(flags *pflag.FlagSet) error {
	kinds := []bool{x.http != "", x.https != "", x.tcp, x.tls || x.grpc, x.command != ""}
	selected := len(slices.DeleteFunc(kinds, func(set bool) bool { return !set }))
	if selected > 1 {
		return errors.New("--check-http, --check-https, --check-tcp, --check-tls, --check-grpc and --check-command are mutually exclusive")
	}

	const (
		anyCheck = "a check, such as --check-http /healthz"
		tlsCheck = "--check-https or --check-tls"
	)
	given := func(name string) bool { return cli.FlagGiven(flags.Lookup(name)) }
	for _, o := range []struct {
		name      string
		set, used bool
		requires  string
	}{
		{"check-service", x.service != "", x.grpc, "--check-grpc"},
		{"check-header", len(x.headers) > 0, x.http != "" || x.https != "", "--check-http or --check-https"},
		{"check-ca", x.ca != "", x.usesTLS(), tlsCheck},
		{"check-server-name", x.serverName != "", x.usesTLS(), tlsCheck},
		{"check-port", x.check.Port != "", selected == 1 && x.command == "", "a check other than --check-command"},
		{"check-every", given("check-every"), selected == 1, anyCheck},
		{"check-timeout", given("check-timeout"), selected == 1, anyCheck},
		{"check-failures", given("check-failures"), selected == 1, anyCheck},
		{"check-passes", given("check-passes"), selected == 1, anyCheck},
		{"check-mark", x.check.Mark, selected == 1, anyCheck},
	} {
		if o.set && !o.used {
			return &unusedOptionError{o.name, o.requires}
		}
	}
	return nil
}

func (x *checkFlags) usesTLS() bool { return x.https != "" || x.tls }

// read returns the selected check, and its CA file if it has one. checkSelection must have passed.
func (x *checkFlags) read() (check discovery.Check, ca *CheckCA, err error) {
	if err := x.checkValues(); err != nil {
		return check, nil, err
	}
	header, err := x.parseHeaders()
	if err != nil {
		return check, nil, err
	}
	check = x.check
	if check.Timeout == 0 { // unlike the library's default, the flag's does not depend on the health
		check.Timeout = max(check.Every, time.Second)
	}

	switch {
	case x.usesTLS():
		if x.ca != "" {
			ca = &CheckCA{name: x.ca}
		}
		check.Ask = func(ctx context.Context, addr string) error {
			config := ca.tlsConfig()
			config.ServerName = x.serverName
			return x.tlsCheck(config, header).Ask(ctx, addr)
		}
	case x.http != "":
		check.Ask = discovery.HTTPWithHeader(x.http, header, check.Every).Ask
	case x.tcp:
		check.Ask = discovery.TCP("", check.Every).Ask
	case x.grpc:
		check.Ask = discoverygrpc.Health(x.service, check.Every).Ask
	case x.command != "":
		check.Probe = discovery.Command(check.Every, "sh", "-c", x.command).Probe
	default:
		return discovery.Check{}, nil, nil
	}
	return check, ca, nil
}

// tlsCheck returns the selected check, which must use TLS.
func (x *checkFlags) tlsCheck(config *tls.Config, header http.Header) discovery.Check {
	switch every := x.check.Every; {
	case x.https != "":
		return discovery.HTTPSWithHeader(x.https, config, header, every)
	case x.grpc:
		return discoverygrpc.Health(x.service, every,
			grpc.WithTransportCredentials(credentials.NewTLS(config)))
	default:
		return discovery.TLS(config, every)
	}
}

// checkValues validates the value of each option, except for the headers.
func (x *checkFlags) checkValues() error {
	if c := &x.check; c.Every <= 0 || c.Timeout < 0 || c.Failures < 1 || c.Passes < 1 {
		return errors.New(
			"--check-every, --check-timeout, --check-failures and --check-passes must be positive")
	}
	if strings.ContainsAny(x.serverName, ":/ ") && net.ParseIP(x.serverName) == nil {
		return fmt.Errorf("--check-server-name %q: want a host name without a scheme or port, like api.example.com", x.serverName)
	}
	for _, path := range []string{x.http, x.https} {
		if path != "" && !strings.HasPrefix(path, "/") {
			return fmt.Errorf("invalid path %q: --check-http and --check-https take a URL path, such as /healthz", path)
		}
	}
	if x.command != "" && runtime.GOOS == "windows" {
		if _, err := exec.LookPath("sh"); err != nil {
			return fmt.Errorf("--check-command needs a Unix shell: %w: add the sh of Git for Windows to PATH, or use another check", err)
		}
	}
	return nil
}

// headerPattern matches an HTTP header line: a token, a colon and a value without control
// characters other than tab.
var headerPattern = lazyre.New(
	"^([0-9A-Za-z!#$%&'*+.^_`|~-]+):([^\\x00-\\x08\\x0a-\\x1f\\x7f]*)$")

// parseHeaders returns the headers given by --check-header. Its errors omit their text, which may
// contain credentials.
func (x *checkFlags) parseHeaders() (http.Header, error) {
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
