package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/retry"
)

const (
	// defaultMember is where strata serve binds by default.
	defaultMember = "127.0.0.1:7400"
	// connectTimeout bounds how long a command waits for a member that serves it.
	connectTimeout = 5 * time.Second
)

// clusterClient connects to a cluster as an agent. What no flag says is taken from the environment.
type clusterClient struct {
	members []string
	tls     agent.TLS
	// warnings, if not nil, receives the agent's warnings once it has connected.
	warnings io.Writer

	flags *pflag.FlagSet
}

func (c *clusterClient) register(f *pflag.FlagSet) {
	c.flags = f
	f.StringSliceVar(&c.members, "members", []string{defaultMember}, "the --bind addresses of "+
		"members, or --listen of agents, `HOST:PORT,...`: some suffice; or STRATA_MEMBERS")
	registerAgentTLS(&c.tls, f)
}

// config returns the settings of the connection.
func (c *clusterClient) config() (agent.Config, error) {
	list, from := c.members, "--members"
	if env := os.Getenv("STRATA_MEMBERS"); env != "" && !given(c.flags.Lookup("members")) {
		list, from = strings.Split(env, ","), "STRATA_MEMBERS"
	}
	var members []string
	for _, a := range list {
		if a = strings.TrimSpace(a); a == "" {
			continue
		}
		if host, err := hostOf(a); err != nil || host == "" {
			return agent.Config{}, fmt.Errorf("%s %q: want HOST:PORT,... like %s", from, a,
				defaultMember)
		}
		members = append(members, a)
	}
	if len(members) == 0 {
		return agent.Config{}, fmt.Errorf("%s names no member: want HOST:PORT,...", from)
	}
	tls, err := completeAgentTLS(c.tls)
	return agent.Config{Members: members, TLS: tls}, err
}

// connect connects to one of the members, for a command.
func (c *clusterClient) connect(ctx context.Context) (*agent.Agent, error) {
	config, err := c.config()
	if err != nil {
		return nil, err
	}
	config.Tag = me().ID
	at := strings.Join(config.Members, ", ")
	if !anyListens(ctx, config.Members) {
		if !given(c.flags.Lookup("members")) && os.Getenv("STRATA_MEMBERS") == "" {
			return nil, explainDefaultRefused(ctx)
		}
		return nil, fmt.Errorf("no member listens at %s: check that --members or STRATA_MEMBERS "+
			"has the --bind address of a running member", at)
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	if c.warnings != nil {
		var level slog.LevelVar
		level.Set(slog.LevelError) // a failure to connect is returned instead
		defer level.Set(slog.LevelWarn)
		config.Logger = slog.New(slog.NewTextHandler(c.warnings,
			&slog.HandlerOptions{Level: &level}))
	}
	a, err := agent.Open(ctx, config)
	switch late := errors.Is(err, context.DeadlineExceeded); {
	case late && errors.Is(err, agent.ErrCutOff):
		return nil, fmt.Errorf("the agent at %s reaches no member now, and has nothing in memory: "+
			"start a member, or say with --members where others are (%w)", at, err)
	case late && errors.Is(err, agent.ErrNotServing):
		return nil, fmt.Errorf("a member is running but not ready; its cluster may still be "+
			"forming: retry, or run \"strata status\" (%w)", err)
	case late:
		return nil, fmt.Errorf("nothing at %s responds as a member does: --members takes --bind "+
			"addresses, not client or admin addresses; only commands with --admin use the admin "+
			"listener (%w)", at, err)
	case err != nil:
		return nil, fmt.Errorf("connect to %s: %w", at, explainAgent(err, &config))
	}
	return a, nil
}

// wait connects to a member as soon as there is one. It returns nil if ctx ends first.
func (c *clusterClient) wait(ctx context.Context, tell *complaints) (*agent.Agent, error) {
	if _, err := c.config(); err != nil {
		return nil, err
	}
	for {
		a, err := c.connect(ctx)
		if err == nil {
			return a, nil
		}
		tell.note(err)
		if retry.Sleep(ctx, time.Second) != nil {
			return nil, nil
		}
	}
}

// anyListens is false if nothing listens at any of the addresses: then there is nothing to wait
// for.
func anyListens(ctx context.Context, addrs []string) bool {
	dialer := net.Dialer{Timeout: time.Second}
	for _, addr := range addrs {
		conn, err := dialer.DialContext(ctx, "tcp", addr)
		if err == nil {
			_ = conn.Close() // nothing was sent
		}
		if !errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
	}
	return false
}
