package servicescmd

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverygrpc"
	"github.com/strata-coord/strata/tiers"
)

// registration is strata services register.
type registration struct {
	cluster  *cli.ClusterClient
	login    *string // the file of --login
	instance discovery.Instance
	check    checkFlags
}

// checkFlags configure the health check.
type checkFlags struct {
	http, https, command string
	tcp, tls, grpc       bool // tls with grpc: gRPC over TLS

	service string // of grpc; empty: the whole server
	ca      string
	check   discovery.Check // the options that all kinds of check share

	serverName string
	headers    []string // each "Name: value"
}

func newServicesRegister(c *servicesCommand) *cobra.Command {
	r := &registration{cluster: &c.cluster, login: &c.login}
	cmd := &cobra.Command{
		Use:        "register NAME HOST:PORT",
		Short:      "Keep an instance registered until SIGTERM, and then drain it",
		SuggestFor: []string{"add", "announce", "join"},
		Long: `Keep an instance of a service registered, for a program that does not do it itself. HOST:PORT is
where callers reach it. With a check, it is registered while that succeeds.

At SIGTERM or SIGINT it takes the instance out of use, and ends two seconds later with exit code 0:
then stop the program, which has only its last calls to finish. It waits for the cluster if that
can't be reached.`,
		Example: `  strata services register api 10.0.0.5:9090 --check-http /healthz --zone b
  strata services register web 10.0.0.8:443 --check-https /healthz \
    --check-server-name web.example.com
  strata services register users 10.0.0.7:50051 --check-grpc
  strata services register db 10.0.0.6:5432 --check-command 'pg_isready -h 10.0.0.6 || exit 2'`,
		Args: cli.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error { return r.run(cmd, args) },
	}
	r.register(cmd.Flags())
	return cmd
}

func (r *registration) register(f *pflag.FlagSet) {
	f.SortFlags = false
	i, x := &r.instance, &r.check
	f.StringVar(&i.ID, "id", "", "`ID`, unique in the service (default: HOST:PORT)")
	f.StringVar(&i.Zone, "zone", "", "`ZONE` that it is in: callers there prefer it")
	f.StringVar(&i.Version, "version", "", "`VERSION` of the program")
	f.Float64Var(&i.Weight, "weight", 1, "how many calls it gets beside the others, `N`")
	f.StringToIntVar(&i.Ports, "port", nil, "a further port of the host, `NAME=PORT`; repeatable")
	f.StringToStringVar(&i.Meta, "meta", nil,
		"what else callers should know, `KEY=VALUE`; repeatable")
	f.StringVar(&x.http, "check-http", "", "`PATH` that has to answer 2xx, like /healthz")
	f.StringVar(&x.https, "check-https", "", "the same over TLS, `PATH`")
	f.BoolVar(&x.tcp, "check-tcp", false, "it has to take connections")
	f.BoolVar(&x.tls, "check-tls", false, "it has to complete TLS handshakes")
	f.BoolVar(&x.grpc, "check-grpc", false,
		"it has to say SERVING by gRPC's health protocol; with "+
			"--check-tls, over TLS")
	f.StringVar(&x.service, "check-service", "", "ask for the health of this gRPC `SERVICE` "+
		"(default: of the whole server)")
	f.StringVar(&x.command, "check-command", "",
		"shell `COMMAND` to run: exit status 0 passes, 1 is a warning that keeps the instance in "+
			"rotation, and others fail")
	f.StringVar(&x.check.Port, "check-port", "", "check this `NAME` of --port")
	f.StringVar(&x.ca, "check-ca", "", "who signs the certificate, a PEM `FILE` (default: whom "+
		"the system trusts)")
	f.StringVar(&x.serverName, "check-server-name", "", "TLS server `NAME` to send and verify "+
		"(default: the Host header, or else HOST)")
	f.StringArrayVar(&x.headers, "check-header", nil,
		"`HEADER` for --check-http or --check-https, as 'Name: value'; repeatable")
	f.DurationVar(&x.check.Every, "check-every", 5*time.Second,
		"from one check to the next, `DURATION`")
	f.DurationVar(&x.check.Timeout, "check-timeout", 0, "for one check, `DURATION` (default: "+
		"--check-every, at least 1s)")
	f.IntVar(&x.check.Failures, "check-failures", 1, "`N` in a row make it ill")
	f.IntVar(&x.check.Passes, "check-passes", 1, "`N` in a row make it well again")
	f.BoolVar(&x.check.Mark, "check-mark", false,
		"an ill instance stays, and is marked as critical")
}

// read completes the instance.
func (r *registration) read(address string) error {
	err := discovery.CheckAddr(address)
	if err != nil {
		return fmt.Errorf("%w: want HOST:PORT under which callers reach it, like 10.0.0.5:9090",
			err)
	}
	r.instance.Addr = address
	if r.check.check.Port != "" && r.instance.Ports[r.check.check.Port] == 0 {
		return fmt.Errorf("--check-port %s: there is no --port %s=PORT", r.check.check.Port,
			r.check.check.Port)
	}
	r.instance.Check, err = r.check.read()
	return err
}

func (x *checkFlags) read() (discovery.Check, error) {
	all := x.check
	if all.Every <= 0 || all.Timeout < 0 || all.Failures < 1 || all.Passes < 1 {
		return all, errors.New("--check-every, --check-timeout, --check-failures and " +
			"--check-passes have to be more than 0")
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
			return all, fmt.Errorf("%q: --check-http and --check-https want a path like "+
				"/healthz, which is asked of the instance", path)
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
			grpc.WithTransportCredentials(x.secrecy(config))))
	case x.service != "":
		return all, errors.New("--check-service is for --check-grpc")
	case x.tls:
		found = append(found, discovery.TLS(config, all.Every))
	}
	if x.command != "" {
		found = append(found, discovery.Command(all.Every, "sh", "-c", x.command))
	}
	switch {
	case len(found) > 1:
		return all, errors.New("--check-http, --check-https, --check-tcp, --check-tls, " +
			"--check-grpc, --check-command: say one of them")
	case len(found) == 0:
		return discovery.Check{}, nil
	}
	all.Ask, all.Probe = found[0].Ask, found[0].Probe
	return all, nil
}

// secrecy returns the transport credentials of the gRPC check.
func (x *checkFlags) secrecy(config *tls.Config) credentials.TransportCredentials {
	if x.tls {
		return credentials.NewTLS(config)
	}
	return insecure.NewCredentials()
}

// headerPattern matches an HTTP header line: a token, a colon and a value without control
// characters other than tab.
var headerPattern = regexp.MustCompile(
	"^([0-9A-Za-z!#$%&'*+.^_`|~-]+):([^\\x00-\\x08\\x0a-\\x1f\\x7f]*)$")

// parseHeaders returns the headers given by --check-header. Its errors omit their text, which may
// contain credentials.
func (x *checkFlags) parseHeaders() (http.Header, error) {
	if len(x.headers) > 0 && x.http == "" && x.https == "" {
		return nil, errors.New("--check-header requires --check-http or --check-https")
	}
	header := make(http.Header)
	for n, line := range x.headers {
		match := headerPattern.FindStringSubmatch(line)
		if match == nil {
			return nil, fmt.Errorf("--check-header number %d is invalid: want 'Name: value' on "+
				"one line", n+1)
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
		return nil, fmt.Errorf("--check-server-name %q: want a host name without a scheme or "+
			"port, like api.example.com", x.serverName)
	}
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: x.serverName}
	if x.ca == "" {
		return config, nil
	}
	pem, err := os.ReadFile(x.ca)
	if err != nil {
		return nil, fmt.Errorf("--check-ca: %w", err)
	}
	config.RootCAs = x509.NewCertPool()
	if !config.RootCAs.AppendCertsFromPEM(pem) {
		return nil, fmt.Errorf("--check-ca %s: it has no certificate in PEM form", x.ca)
	}
	return config, nil
}

func (r *registration) run(cmd *cobra.Command, args []string) error {
	dir, err := serviceDir(args[0])
	if err == nil {
		err = r.read(args[1])
	}
	if err != nil {
		return err
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	a, err := r.cluster.Wait(ctx, &cli.ErrorReporter{Out: cmd.ErrOrStderr()})
	if err != nil || a == nil {
		return err
	}
	defer a.Close()
	tree, _, err := cli.LogIn(a, *r.login, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	reg, err := discovery.Register(ctx, cli.LoggedInNode{Reader: tree, Node: a}, dir, r.instance)
	switch {
	case ctx.Err() != nil && err != nil:
		return nil
	case err != nil:
		return err
	}
	name := cmp.Or(r.instance.ID, r.instance.Addr) + " at " + dir
	if err := hold(ctx, reg, name, cmd.OutOrStdout(), cmd.ErrOrStderr()); err != nil {
		return errors.Join(err, reg.Close())
	}
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	err = reg.Drain(ctx, nil)
	if errors.Is(err, tiers.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the cluster can't be reached, and was not told that %s ends: callers see "+
			"it until its session ends, for some 10s", name)
	}
	return err
}

// lookEvery is how often the state of the registration is polled.
const lookEvery = 250 * time.Millisecond

// hold prints each change of the registration's state until ctx is canceled. It fails with
// discovery.ErrReplaced if another process registers the same ID.
func hold(
	ctx context.Context, r *discovery.Registration, name string, out, problems io.Writer,
) error {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for said := ""; ; {
		now, err := "registered", r.Err()
		if !r.Registered() {
			now = "not registered"
		}
		switch {
		case errors.Is(err, discovery.ErrReplaced):
			return fmt.Errorf("%w: an id belongs to one program", err)
		case now == said:
		case r.Registered():
			if err := cli.PrintText(out, "registered "+name+"\n"); err != nil {
				return err
			}
			said = now
		case err != nil:
			cli.PrintError(problems, fmt.Errorf("%s %s: %w", now, name, err))
			said = now
		}
		select {
		case <-look.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// drainTimeout bounds the drain of the instance at exit.
const drainTimeout = 10 * time.Second
