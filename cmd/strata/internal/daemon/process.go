package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/cmd/strata/internal/sdnotify"
	"github.com/strata-coord/strata/cmd/strata/internal/settings"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/logqueue"
	"github.com/strata-coord/strata/internal/sys/fileowner"
	"github.com/strata-coord/strata/internal/sys/stopsignal"
	"github.com/strata-coord/strata/server"
)

// reminderInterval is how often a daemon that is not ready logs the reason.
const reminderInterval = 5 * time.Second

// process wraps a server with the features of a standalone daemon: signal handling, systemd
// notifications, the trace exporter, the reloadable settings and the "ready" line on stdout.
type process struct {
	srv     *server.Server
	log     *slog.Logger // the server's logger
	output  *slog.Logger // outlives the server
	systemd sdnotify.Notifier
	traces  tracing
	config  reloader
	tokens  *settings.AgentTokenFile // nil without --agent-tokens
}

// openFunc opens the node of a process and waits until it is ready. It returns the start of the
// line that announces readiness on stdout.
type openFunc func(context.Context, *process) (string, error)

// runProcess runs the lifecycle of "strata serve" and "strata agent". It returns nil when ctx is
// canceled, even during startup, and when the member leaves its cluster. dir is the data
// directory, if there is one.
func runProcess(
	ctx context.Context, s *settings.Common, cfg server.Config, dir string,
	stdout, stderr io.Writer, open openFunc,
) (err error) {
	started := time.Now()
	ctx, stop := stopsignal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	hangup := make(chan os.Signal, 1)
	signal.Notify(hangup, syscall.SIGHUP)
	defer signal.Stop(hangup)

	logs := logqueue.Open(s.Logger(stderr))
	defer logs.Close(context.Background())
	p := &process{output: logs.Logger}
	cfg.Logger, cfg.FileSync = p.output, &p.config
	defer fileowner.AdoptAtExit(dir, cfg.Logger)()
	if p.srv, err = server.Listen(cfg); err != nil {
		return settings.WithFlagNames(err)
	}
	p.log = p.srv.Logger()
	p.systemd = sdnotify.New(p.log)
	defer func() { err = errors.Join(err, p.close()) }()
	if err := p.config.open(s, p.log); err != nil {
		return err
	}
	p.srv.ReportReloadErr(p.config.reloadErr)
	p.srv.ReportReloadErr(p.config.caReloadErr)
	line, err := open(ctx, p)
	switch {
	case ctx.Err() != nil, errors.Is(p.srv.Err(), coord.ErrLeft):
		return nil
	case err != nil:
		return err
	}
	p.systemd.Serving()
	err = cli.PrintText(stdout, fmt.Sprintf("ready %s%s after=%v\n", line,
		addressesText(p.srv.Addrs()),
		time.Since(started).Round(time.Millisecond)))
	if err != nil {
		return err
	}
	return p.wait(ctx, hangup)
}

// wait reloads files on SIGHUP until the process should exit.
func (p *process) wait(ctx context.Context, hangup <-chan os.Signal) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.srv.Done():
			if err := p.srv.Err(); !errors.Is(err, coord.ErrLeft) {
				return err
			}
			return nil
		case <-hangup:
			if err := p.reload(); err != nil {
				p.log.Warn("SIGHUP: failed to reload files; their previous content stays in use",
					"err", err)
			}
		}
	}
}

// reload rereads the files of the listeners, the reloadable settings and the agent tokens.
func (p *process) reload() error {
	err := errors.Join(p.srv.Reload(), p.config.reload())
	if p.tokens != nil {
		err = errors.Join(err, p.tokens.Reload())
	}
	return err
}

func (p *process) close() error {
	p.systemd.Stopping()
	err := p.srv.Close()
	p.traces.close()
	return err
}

// addressesText formats the listener addresses for the line that announces readiness on stdout.
func addressesText(a server.Addrs) (text string) {
	for _, l := range []struct {
		name string
		addr net.Addr
	}{{"clients", a.ZK}, {"clients-tls", a.ZKTLS}, {"admin", a.Admin}, {"dns", a.DNS}} {
		if l.addr != nil {
			text += fmt.Sprintf(" %s=%s", l.name, l.addr)
		}
	}
	return text
}

const checkUsage = "validate the settings and print them as a configuration file, without starting; the output can contain secrets, such as super-digest, a check-header and a password in trace-to"
