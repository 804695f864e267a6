package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/zkcompat"
)

// farewell bounds an orderly stop: handing leadership over and answering what clients still wait
// for.
const farewell = 10 * time.Second

// remindEvery is how often the log says what a start waits for.
const remindEvery = 5 * time.Second

// server is one member as a process: the node, and the listeners in front of it. serve owns it.
type server struct {
	front

	settings *settings
	routes   []route // that were told; the node knows those of the cluster

	node atomic.Pointer[coord.Node] // nil until opened, then constant
	own  ownWatches

	polledQuorum atomic.Pointer[admin.Quorum] // see startVoterPolling

	collector *collector

	left chan struct{} // capacity 1: the member has left its cluster for good
}

// serve runs one member until ctx ends.
func serve(ctx context.Context, s *settings, routes []route, stdout, stderr io.Writer) error {
	c := pace(sizeOf(s.dataDir))
	defer c.end()
	v := &server{collector: c, settings: s, routes: routes, left: make(chan struct{}, 1)}
	v.init(&s.frontSettings, s.logger(stderr))
	err := v.run(ctx, stdout)
	return errors.Join(err, v.close())
}

// run returns nil when ctx ended, also if that was before the member was ready.
func (v *server) run(ctx context.Context, stdout io.Writer) error {
	// As for other servers, SIGHUP is to read files again. Without this it would end the process.
	again := make(chan os.Signal, 1)
	signal.Notify(again, syscall.SIGHUP)
	defer signal.Stop(again)
	if err := v.readFiles(); err != nil {
		return err
	}
	for _, note := range v.settings.notes {
		v.log.Warn(note, "file", v.settings.config)
	}
	if err := v.listen(); err != nil {
		return err
	}
	// coord takes this one itself, but not before it has looked at the data directory.
	if err := free("--bind", v.settings.bind); err != nil {
		return err
	}
	if err := v.startAdmin(); err != nil {
		return err
	}
	config := v.coordConfig()
	var err error
	if config.Tracer, err = v.traces.open(v.settings.traceTo, v.settings.name, v.log); err != nil {
		return err
	}
	if config.AgentByToken, err = followAgentTokens(v.settings.agentTokens, v.log); err != nil {
		return err
	}
	node, err := coord.Open(ctx, config)
	switch {
	case ctx.Err() != nil:
		return nil
	case err != nil:
		return explain(err, v.settings)
	}
	v.node.Store(node)
	v.configuration.begin(node)
	v.znodes.begin(node)
	v.locks.begin(contendersAt(node))
	v.limits.begin(ownNode{node, &v.own})
	storage := v.registrationStorage(config.Dir)
	if err := v.services.begin(ownNode{node, &v.own}, v.confirm(), storage); err != nil {
		return err
	}
	v.files.begin(ownNode{node, &v.own})
	if err := v.startClients(node); err != nil {
		return err
	}
	if err := v.names.open(&v.front, ownNode{node, &v.own}, v.discovery); err != nil {
		return err
	}
	following, stop := context.WithCancel(ctx)
	defer stop()
	v.work.Go(func() { v.followRoutes(following, node) })
	if err := printRoutes(stdout, routesOf(node.Settings().Routes)); err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	if err := v.waitReady(ctx, node); err != nil || ctx.Err() != nil {
		return err
	}
	v.collector.started()
	v.systemd.serving()
	if _, err := fmt.Fprintln(stdout, v.readyLine(node)); err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-v.fail:
			return err
		case <-v.left:
			return nil
		case <-again:
			v.readFilesAgain()
		}
	}
}

func (v *server) coordConfig() coord.Config {
	s := v.settings
	c := coord.Config{
		Name: s.name, Dir: s.dataDir, Bind: s.bind, Join: s.join,
		BootstrapExpect: s.bootstrapExpect, Role: coord.Role(s.role),
		KeyFile: s.keyFile, InsecureMembers: s.insecureMembers, TLS: s.memberTLS,
		Heartbeat: s.heartbeat, MaxHeartbeat: s.maxHeartbeat, DiskDeadline: s.diskDeadline,
		DiskReserve:            uint64(s.diskReserve),
		ContainerCheckInterval: s.containerCheck, EnforceQuota: s.enforceQuota,
		AutoUpgrade: s.autoUpgrade, MaxTxn: 2 * int(s.maxFrame), Logger: v.log,
		Tag: "strata", Traffic: v.requests.sink, Limits: v.limits.gate,
	}
	if files, known := openFiles(); known {
		c.MaxAgents = agentsFor(files)
	}
	switch {
	case s.zkAdvertise != "":
		c.ClientAddress = s.zkAdvertise
	case v.zkListener != nil:
		c.ClientAddress = v.zkListener.Addr().String()
	case v.tlsListener != nil:
		c.ClientAddress = v.tlsListener.Addr().String()
	}
	if s.toldTimeouts {
		c.Tick, c.MinSessionTimeout, c.MaxSessionTimeout = s.tick, s.minSession, s.maxSession
	}
	if c.InitialRoutes = v.coordRoutes(); s.toldRoutes {
		c.Routes = c.InitialRoutes
	}
	return c
}

// coordRoutes are those that the member was told, or has by default.
func (v *server) coordRoutes() (routes []coord.Route) {
	for _, r := range v.routes {
		r.history = max(0, r.history)
		routes = append(routes, r.coord())
	}
	return routes
}

// startClients begins to accept clients. Their handshakes are refused until the member is ready, or
// serves discovery.
func (v *server) startClients(node *coord.Node) error {
	cluster := node.Settings()
	config := zkcompat.Config{
		Tier: node.Tier(), Sessions: node.Sessions(), Server: v.serverInfo,
		Applied: v.applied, Ready: v.discovery, ReadOnly: node.ReadOnly, Alone: node.Alone,
		Gone: node.Expelled, MajorityOnly: majorityOnly(routesOf(cluster.Routes)),
		SessionList: v.sessionList, EachDataWatch: node.EachDataWatch, WatchesOf: node.WatchesOf,
		Tick: cluster.Tick, MinTimeout: cluster.MinSessionTimeout,
		MaxTimeout:    cluster.MaxSessionTimeout,
		AllowX509ACLs: v.settings.memberTLS.Cert != "",
	}
	if v.settings.reconfigEnabled {
		config.Reconfig = node.Reconfig
	}
	return v.serveClients(config)
}

// waitReady says in the log, once in a while, what is awaited.
func (v *server) waitReady(ctx context.Context, node *coord.Node) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	v.work.Go(func() { done <- node.Ready(ctx) })
	remind := time.NewTicker(remindEvery)
	defer remind.Stop()
	for {
		select {
		case err := <-done:
			if ctx.Err() != nil {
				return nil
			}
			return explain(err, v.settings)
		case err := <-v.fail:
			return err
		case <-remind.C:
			if err := node.ReadyErr(); err != nil {
				v.log.Info("not ready yet", "reason", err)
				v.systemd.waiting(err)
			}
		}
	}
}

func (v *server) readyLine(node *coord.Node) string {
	return fmt.Sprintf("ready member=%s members=%s", v.settings.name, node.Addr()) + v.addresses()
}

// close stops what was started, in the order in which the others notice least: the clients'
// connections first, so that they reconnect elsewhere; then the node, which hands leadership over;
// the admin listener last, so that probes see the stop.
func (v *server) close() error {
	v.leaving.Store(true)
	v.systemd.stopping()
	v.files.leave()
	ctx, cancel := context.WithTimeout(context.Background(), farewell)
	defer cancel()
	errs := []error{v.closeClients(ctx), v.names.close()}
	v.services.end()
	v.files.end()
	v.limits.end()
	if node := v.node.Load(); node != nil {
		errs = append(errs, node.Close())
	}
	return errors.Join(append(errs, v.closeAdmin(ctx))...)
}
