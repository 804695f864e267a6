package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/internal/plaintext"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic/tally"
	"github.com/strata-coord/strata/zkcompat"
)

func newAgent() *cobra.Command {
	s := &agentSettings{}
	cmd := &cobra.Command{
		Use:        "agent",
		Short:      "Serve the programs of one host without being a member",
		SuggestFor: []string{"proxy", "relay", "observer"},
		Long: `Serve the ZooKeeper clients of one host, until SIGTERM or SIGINT, over one connection to a member
of the cluster. When that member is gone, the agent goes on at another one: its clients keep their
sessions and watches. Clients with persistent watches are disconnected once, so that they reread.

With --listen it is a relay: other agents, and commands such as "strata get", may name it in their
--members. Members then send it each cache update once, however many agents it serves.

Once clients are served, it prints one line that begins with "ready" and has the addresses. Logs go
to stderr. At SIGTERM it marks instances that were registered here over HTTP as draining, closes its
clients' connections (their sessions continue elsewhere) and exits with 0. After a failure it prints
one line on stderr and exits with 1. With --dir, it restores HTTP registrations at its next start,
and does not drain the last ready instances of a service.

--config reads the flags from a YAML file whose keys are their names:

  members: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]
  member-tls-cert: /etc/strata/web/cert.pem`,
		Example: `  strata agent --members 10.0.0.1:7400,10.0.0.2:7400,10.0.0.3:7400 --member-tls-cert web/cert.pem`,
		Args:    arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := s.read(cmd.Flags()); err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
			defer stop()
			// A second signal ends the process at once.
			context.AfterFunc(ctx, stop)
			return serveAgent(ctx, s, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	s.register(cmd.Flags())
	return cmd
}

// agentSettings are those of strata agent, from flags and file.
type agentSettings struct {
	frontSettings

	cluster clusterClient
	listen  string // for other agents; empty: there are none
	dir     string
	mirror  []string
	config  string
}

func (s *agentSettings) register(f *pflag.FlagSet) {
	f.SortFlags = false
	s.cluster.register(f)
	f.StringVar(&s.listen, "listen", "", "where other agents connect, `HOST:PORT`; empty for "+
		"nowhere")
	f.StringVar(&s.dir, "dir", "", "keep in this `DIR` what clients read on readonly and eventual "+
		"routes, and serve it when no member can be reached at the start;\n"+
		"also keeps HTTP registrations across restarts")
	f.StringSliceVar(&s.mirror, "mirror", nil,
		"`PATHS` that are kept in memory, with all below them, before anybody reads them")
	s.registerListeners(f)
	s.registerSync(f)
	s.registerLimits(f)
	f.StringVar(&s.config, "config", "", "a YAML `FILE` with the same keys; flags win")
	s.registerLog(f)
}

// read completes the settings, and refuses what can't work, before anything is opened.
func (s *agentSettings) read(flags *pflag.FlagSet) error {
	if s.config != "" {
		if err := readAgentFile(s.config, flags); err != nil {
			return err
		}
		if !flags.Changed("sync") {
			s.syncFile, s.syncAgain = s.config, func() (fileSets, error) {
				var again agentSettings
				flags := pflag.NewFlagSet("agent", pflag.ContinueOnError)
				again.register(flags)
				return again.sync, readAgentFile(s.config, flags)
			}
		}
	}
	var wrong mistakes
	_, err := hostOf(s.listen)
	wrong.when(s.listen != "" && err != nil, "--listen %q: want HOST:PORT, or empty for nowhere "+
		"(%w)",
		s.listen, err)
	for _, path := range s.mirror {
		wrong.when(!tiers.ValidPath(path), "--mirror %q: want PATH,... like /config", path)
	}
	wrong.add(s.complete())
	return wrong.err()
}

func readAgentFile(path string, flags *pflag.FlagSet) error {
	src, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("--config: %w", err)
	}
	if src, err = plaintext.Read(src); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return readYAML(path, src, flags)
}

// agentServer is an agent as a process: a connection to a cluster, and the listeners in front of
// it.
type agentServer struct {
	front

	settings *agentSettings
	agent    atomic.Pointer[agent.Agent] // nil until connected, then constant
	visitors *visitors                   // likewise; owned by run and close
	members  string                      // constant once read
	openErr  atomic.Pointer[error]       // the last error of agent.Open

	znodeCount atomic.Int64 // the last result of countZnodes
}

// serveAgent runs an agent until ctx ends.
func serveAgent(ctx context.Context, s *agentSettings, stdout, stderr io.Writer) error {
	v := &agentServer{settings: s}
	v.init(&s.frontSettings, s.logger(stderr))
	err := v.run(ctx, stdout)
	return errors.Join(err, v.close())
}

// run returns nil when ctx ended, also if that was before a member was reached.
func (v *agentServer) run(ctx context.Context, stdout io.Writer) error {
	again := make(chan os.Signal, 1) // as for a member
	signal.Notify(again, syscall.SIGHUP)
	defer signal.Stop(again)
	config, err := v.settings.cluster.config()
	if err != nil {
		return err
	}
	v.members = strings.Join(config.Members, ",")
	if err := v.readFiles(); err != nil {
		return err
	}
	if err := v.listen(); err != nil {
		return err
	}
	err = v.serveAdmin(admin.Config{
		Status: v.status, Self: admin.Status{Version: version(), Role: admin.RoleAgent},
		Traffic: v.traffic, Command: v.command, Ready: v.ready, Reads: v.readErr, Locks: &v.locks,
	}, false)
	if err != nil {
		return err
	}
	config.Logger, config.Listen = v.log, v.settings.listen
	config.Tag, config.Traffic = "strata agent", v.requests.sink
	if config.Tracer, err = v.traces.open(v.settings.traceTo, "agent", v.log); err != nil {
		return err
	}
	config.Dir, config.Mirror = v.settings.dir, v.settings.mirror
	a, err := v.connect(ctx, config)
	if err != nil || a == nil {
		return err
	}
	v.agent.Store(a)
	v.configuration.begin(a)
	v.znodes.begin(a)
	v.locks.begin(contendersBelow(tally.Below(a.Tier())))
	v.limits.gate.Behind(a.From)
	v.limits.begin(a)
	if err := v.services.begin(a, v.confirm(), v.registrationStorage(config.Dir)); err != nil {
		return err
	}
	if err := v.names.open(&v.front, a, nil); err != nil {
		return err
	}
	v.files.begin(a)
	v.visitors = newVisitors(a)
	err = v.serveClients(zkcompat.Config{
		Tier: visited{onlyDoor{tally.Below(a.Tier())}, v.visitors}, Sessions: v.visitors,
		SessionsWait:  true,
		AllowX509ACLs: config.TLS != agent.TLS{},
		OwnershipFile: ownershipFile(v.settings.dir),
		WatchesOf:     a.WatchesOf, EachDataWatch: a.EachDataWatch,
		Server: v.serverInfo, Applied: a.Zxid, Alone: func() bool { return a.Member() == "" },
	})
	if err != nil {
		return err
	}
	v.systemd.serving()
	agents := ""
	if a.Addr() != nil {
		agents = fmt.Sprintf(" agents=%s", a.Addr())
	}
	_, err = fmt.Fprintf(stdout, "ready agent members=%s%s%s\n", v.members, agents, v.addresses())
	if err := written(err); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-v.fail:
			return err
		case <-again:
			v.readFilesAgain()
		}
	}
}

// connect waits for a member, and says in the log once in a while that there is none. It returns
// nil if ctx ends first.
func (v *agentServer) connect(ctx context.Context, c agent.Config) (*agent.Agent, error) {
	patience := remindEvery / 2 // sooner at first: who starts it by hand looks on
	for ; ctx.Err() == nil; patience = remindEvery {
		trying, cancel := context.WithTimeout(ctx, patience)
		a, err := agent.Open(trying, c)
		late := trying.Err() != nil
		cancel()
		switch {
		case err == nil:
			return a, nil
		case !late:
			return nil, explainAgent(err, &c)
		case ctx.Err() == nil:
			v.openErr.Store(&err)
			v.log.Warn("no member serves this agent yet", "members", c.Members, "err", err)
			v.systemd.waiting(err)
		}
	}
	return nil, nil
}

// ready is nil while a member serves the agent.
func (v *agentServer) ready() error {
	a, openErr := v.agent.Load(), v.openErr.Load()
	switch {
	case v.leaving.Load():
		return errStopping
	case a != nil:
		return a.ReadyErr()
	case openErr != nil:
		return *openErr
	}
	return fmt.Errorf("connecting to %s", v.members)
}

// cacheLoadTimeout bounds how long a readiness probe waits for the disk cache.
const cacheLoadTimeout = 250 * time.Millisecond

// readErr implements /readyz?for=reads.
func (v *agentServer) readErr() error {
	a := v.agent.Load()
	if a == nil || v.leaving.Load() {
		return v.ready()
	}
	ctx, cancel := context.WithTimeout(context.Background(), cacheLoadTimeout)
	defer cancel()
	return a.ReadErr(ctx)
}

// status is the agent as admin tells it.
func (v *agentServer) status() admin.Status {
	s := admin.Status{Version: version(), Role: admin.RoleAgent, Ready: true,
		UptimeMS: time.Since(v.began).Milliseconds(), Files: v.files.status()}
	if err := v.ready(); err != nil {
		s.Ready, s.Reason = false, strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	if a := v.agent.Load(); a != nil {
		s.Member, s.Zxid, s.Agents = a.Member(), a.Zxid().String(), a.Agents()
		cert, ca := a.CertificateExpiry()
		s.ReadOnly, s.Certificates = a.Alone(), v.certificates("agent", cert, ca)
		if age, known := a.Staleness(); known {
			ms := age.Milliseconds()
			s.StalenessMS = &ms
		}
	}
	if clients := v.clients.Load(); clients != nil {
		c := clients.Stats()
		s.Connections, s.Outstanding = c.Connections, c.Outstanding
	}
	return s
}

func printAgentStatus(w io.Writer, s *admin.Status) error {
	ready, _ := service(s)
	memory := "nothing was read yet"
	if s.StalenessMS != nil {
		memory = fmt.Sprintf("up to %v old", time.Duration(*s.StalenessMS)*time.Millisecond)
	}
	_, err := fmt.Fprintf(w, "agent     of member %s\nversion   %s\nservice   %s\n%szxid      %s\n"+
		"memory    %s\nhere      %d connections, %d agents\n%s", cmp.Or(s.Member, "none"),
		s.Version,
		ready, hangLines(s)+healthLines(s), s.Zxid, memory, s.Connections, s.Agents,
		filesText(s.Files))
	return err
}

// serverInfo is the agent as ZooKeeper's four-letter words tell it.
func (v *agentServer) serverInfo() zkcompat.ServerInfo {
	i := zkcompat.ServerInfo{Version: strings.ReplaceAll(version(), "+", "-"), Built: built(),
		Started: v.began}
	if v.ready() == nil {
		i.Mode, i.Zxid = "observer", v.agent.Load().Zxid()
		i.Znodes = v.countZnodes()
	}
	return i
}

// znodeCountTimeout bounds how long a four-letter word waits for the member.
const znodeCountTimeout = 250 * time.Millisecond

// countZnodes returns the number of znodes in the cluster, or the last known number if the member
// does not provide it in time.
func (v *agentServer) countZnodes() int {
	ctx, cancel := context.WithTimeout(context.Background(), znodeCountTimeout)
	defer cancel()
	root, err := tally.Below(v.agent.Load().Tier()).Read(ctx, tiers.Query{
		Path: "/", Want: tiers.WantDescendants, Prefix: true,
		Caller: []tiers.Identity{{Scheme: "super"}},
	})
	if err == nil {
		v.znodeCount.Store(int64(root.Count) + 1)
	}
	return int(v.znodeCount.Load())
}

// close stops what was started. First callers learn that the instances of this host go, and then
// the clients' connections end, so that they reconnect elsewhere.
func (v *agentServer) close() error {
	v.leaving.Store(true)
	v.systemd.stopping()
	ctx, cancel := context.WithTimeout(context.Background(), farewell)
	defer cancel()
	v.files.leave()
	v.services.drain(ctx)
	errs := []error{v.closeClients(ctx), v.names.close()}
	v.services.end()
	v.limits.end()
	if v.visitors != nil {
		v.visitors.close()
	}
	v.files.end()
	if a := v.agent.Load(); a != nil {
		errs = append(errs, a.Close())
	}
	return errors.Join(append(errs, v.closeAdmin(ctx))...)
}
