package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/sys/errno"
	"github.com/strata-coord/strata/internal/sys/netlisten"
)

const (
	// defaultMember is the default --bind address of "strata serve".
	defaultMember = "127.0.0.1:7400"
	// connectTimeout bounds how long a command waits for a member to accept its connection, once
	// its name has been resolved.
	connectTimeout = 5 * time.Second
)

// ClusterClient connects to a cluster as an agent. Unset flags fall back to the environment.
type ClusterClient struct {
	Members []string
	TLS     agent.TLS
	// Warnings, if not nil, receives the agent's warnings once it has connected.
	Warnings io.Writer

	flags *pflag.FlagSet
}

// Register adds --members and the credential flags to f.
func (c *ClusterClient) Register(f *pflag.FlagSet) {
	c.flags = f
	f.StringSliceVar(&c.Members, "members", []string{defaultMember}, "`HOST:PORT,...` of one or more members (their --bind), or of agents that relay for them (their --listen) (env STRATA_MEMBERS)")
	registerTLSDir(f)
	registerAgentTLS(&c.TLS, f)
}

// Config returns the settings of the connection.
func (c *ClusterClient) Config() (agent.Config, error) {
	members, err := memberAddresses(c.flags, c.Members)
	if err != nil {
		return agent.Config{}, err
	}
	tls, err := completeAgentTLS(c.TLS, c.flags)
	return agent.Config{Members: members, TLS: tls}, err
}

// Addresses returns the members' addresses for a message, or "" if they are invalid.
func (c *ClusterClient) Addresses() string {
	members, _ := memberAddresses(c.flags, c.Members) // Connect reports the error
	return strings.Join(members, ", ")
}

// memberAddresses validates and returns list, which is the value of --members, or STRATA_MEMBERS
// if that flag is not given.
func memberAddresses(flags *pflag.FlagSet, list []string) (members []string, err error) {
	from := "--members"
	if env := os.Getenv("STRATA_MEMBERS"); env != "" && !FlagGiven(flags.Lookup("members")) {
		list, from = strings.Split(env, ","), "STRATA_MEMBERS"
	}
	for _, a := range list {
		if a = strings.TrimSpace(a); a == "" {
			continue
		}
		if host, err := netlisten.HostOf(a); err != nil || host == "" {
			return nil, fmt.Errorf("%s %q: want HOST:PORT,... like %s", from, a, defaultMember)
		}
		members = append(members, a)
	}
	if len(members) == 0 {
		return nil, fmt.Errorf("%s is empty: want HOST:PORT,...", from)
	}
	return members, nil
}

// load is like Config, but gives up once ctx is done. It also reads the command's --login, so that
// no later step waits for a pipe.
func (c *ClusterClient) load(ctx context.Context) (agent.Config, error) {
	return awaitInput(ctx, func() (agent.Config, error) {
		if file := flagValue(c.flags, "login"); file != "" {
			if _, err := ReadSecret(file); err != nil {
				return agent.Config{}, fmt.Errorf("--login: %w", err)
			}
		}
		return c.Config()
	})
}

// Connect connects to one of the members, or fails within connectTimeout.
func (c *ClusterClient) Connect(ctx context.Context) (*agent.Agent, error) {
	config, err := c.load(ctx)
	if err != nil {
		return nil, err
	}
	config.Tag = LocalUser().ID
	role := peernet.LocalAdmin
	if flagValue(c.flags, "login") != "" {
		role = peernet.LocalLogin
	}
	config.Network = peernet.WithLocalToken(Network(ctx), role)

	// Fail now if every address refuses connections, instead of retrying until the timeout.
	at := strings.Join(config.Members, ", ")
	if !anyListens(ctx, config.Members) {
		if !FlagGiven(c.flags.Lookup("members")) && os.Getenv("STRATA_MEMBERS") == "" {
			return nil, ExplainDefaultRefused(ctx)
		}
		return nil, fmt.Errorf("no member listens at %s: check that --members or STRATA_MEMBERS has the --bind address of a running member", at)
	}

	ctx, cancel := resolver.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if c.Warnings != nil {
		var level slog.LevelVar
		level.Set(slog.LevelError) // Connect returns connection errors, so do not also log them
		defer level.Set(slog.LevelWarn)
		config.Logger = slog.New(slog.NewTextHandler(c.Warnings,
			&slog.HandlerOptions{Level: &level}))
	}

	a, err := agent.Open(ctx, config)
	if err != nil {
		return nil, explainConnectError(ctx, err, &config)
	}
	return a, nil
}

// explainConnectError adds the likely cause and its remedy to an error of agent.Open.
func explainConnectError(ctx context.Context, err error, config *agent.Config) error {
	at := strings.Join(config.Members, ", ")
	lookupErr := unresolved(ctx, config.Members...)
	switch late := errors.Is(err, context.DeadlineExceeded); {
	case errors.Is(err, agent.ErrOldRelease): // a member has responded, and err names the remedy
	case late && errors.Is(err, agent.ErrCutOff):
		return fmt.Errorf("the agent at %s cannot reach any member and has no cached data: start a member, or set --members to other addresses (%w)", at, err)
	case late && errors.Is(err, agent.ErrNotServing):
		return fmt.Errorf("a member is running but not ready; its cluster may still be forming: retry, or run \"strata status\" (%w)", err)
	case late && lookupErr != nil:
		return fmt.Errorf("cannot resolve any name in --members or STRATA_MEMBERS: %w", lookupErr)
	case late:
		return fmt.Errorf("no Strata member responded at %s: --members takes --bind addresses, not client or admin addresses; only commands with --admin use the admin listener (%w)", at, err)
	}
	return fmt.Errorf("connect to %s: %w", at, ExplainAgentError(err, config))
}

// Wait retries Connect until it succeeds. It returns nil, nil if ctx is canceled first.
func (c *ClusterClient) Wait(ctx context.Context, reporter *ErrorReporter) (*agent.Agent, error) {
	if _, err := c.load(ctx); ctx.Err() != nil {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	for {
		a, err := c.Connect(ctx)
		if err == nil {
			return a, nil
		}
		reporter.Report(err)
		if retry.Sleep(ctx, time.Second) != nil {
			return nil, nil
		}
	}
}

// anyListens reports false if every address refuses connections, so that commands can fail fast.
func anyListens(ctx context.Context, addrs []string) bool {
	dialer := resolver.Dialer{Timeout: time.Second}
	for addr := range resolver.ResolvedFirst(ctx, addrs, time.Second) {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err == nil {
			_ = conn.Close() // the connection was only a probe
		}
		if !errno.Is(err, syscall.ECONNREFUSED) {
			return true
		}
	}
	return false
}

// ErrorReporter prints errors to Out. It repeats an unchanged error at most once a minute.
type ErrorReporter struct {
	Out  io.Writer
	last string
	at   time.Time
}

// Report prints err unless it was printed within the last minute. A nil error resets that state.
func (c *ErrorReporter) Report(err error) {
	switch {
	case err == nil:
		c.last = ""
	case err.Error() != c.last || time.Since(c.at) >= time.Minute:
		c.last, c.at = err.Error(), time.Now()
		PrintError(c.Out, err)
	}
}
