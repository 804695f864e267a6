package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord/discovery/discoveryprom"
	"github.com/strata-coord/strata/traffic/trafficprom"
	"github.com/strata-coord/strata/zkcompat"
)

// frontSettings are those of the listeners for ZooKeeper clients and for operators.
type frontSettings struct {
	zkListen       string
	adminListen    string
	admin          adminSettings
	dns            dnsSettings
	confirmEvery   time.Duration // 0: never
	maxFrame       int64
	maxPerAddress  int
	maxConnections int   // 0: what fits
	clientMemory   int64 // bytes
	guard          guardSettings
	words          []string
	logLevel       slog.Level
	logFormat      string
	logSlower      time.Duration // 0: no request is logged
	traceTo        string        // empty: nowhere
	sync           fileSets
	// syncAgain reads sync again from syncFile; empty: no file says it.
	syncFile  string
	syncAgain func() (fileSets, error)
}

func (s *frontSettings) registerSync(f *pflag.FlagSet) {
	f.Var(&s.sync, "sync", "keep a file of this machine equal to the value of a znode, "+
		"`PATH=FILE`, "+
		"repeatable, as \"strata config sync\" does;\nin the file of --config, the key can have "+
		"the flags of that command, too")
}

func (s *frontSettings) registerListeners(f *pflag.FlagSet) {
	f.StringVar(&s.zkListen, "zk-listen", "127.0.0.1:2181", "where ZooKeeper clients connect, "+
		"`HOST:PORT`; empty for none")
	f.StringVar(&s.adminListen, "admin-listen", "127.0.0.1:8080", "health, metrics and status "+
		"over HTTP, `HOST:PORT`; empty for none")
	s.admin.register(f)
	s.dns.register(f)
	f.DurationVar(&s.confirmEvery, "confirm-instances", 0, "connect to the instances of services "+
		"that are asked for, once in this `DURATION`, and leave those out of answers over\n"+
		"DNS and HTTP that this host does not reach (default: believe what they say)")
}

func (s *frontSettings) registerLimits(f *pflag.FlagSet) {
	s.maxFrame = 1<<20 - 1
	f.Var(bytesValue{&s.maxFrame, math.MaxInt32}, "max-frame", "longest request of a ZooKeeper "+
		"client, `BYTES` (jute.maxbuffer); at most 16 MiB")
	f.IntVar(&s.maxPerAddress, "max-client-connections", 0, "how many connections one address may "+
		"have, `N`; 0: no limit (maxClientCnxns)")
	f.IntVar(&s.maxConnections, "max-connections", 0, "how many clients may be connected in all, "+
		"`N` (maxCnxns)\n(default: what this process may open files for, less what its log, "+
		"members and operators need)")
	s.clientMemory = 256 << 20
	f.Var(bytesValue{&s.clientMemory, math.MaxInt64}, "client-memory",
		"what long requests under way and replies that are not taken may take together, `BYTES`")
	s.guard.register(f)
	f.StringSliceVar(&s.words, "four-letter-words", nil, "the four-letter words that are "+
		"answered, a `LIST`; * for all (default: all but stmk, wchc, wchp)")
}

func (s *frontSettings) registerLog(f *pflag.FlagSet) {
	f.TextVar(&s.logLevel, "log-level", slog.LevelInfo, "log `LEVEL`: debug, info, warn or error; "+
		"logs go to stderr")
	f.StringVar(&s.logFormat, "log-format", "text", "`FORMAT` of the logs: text, or json, an object "+
		"a line")
	f.DurationVar(&s.logSlower, "log-slower", 0,
		"log requests that take at least this `DURATION`, "+
			"with who asks (default: none)")
	f.StringVar(&s.traceTo, "trace-to", "", "send the steps of requests that are part of a trace "+
		"to a collector of OpenTelemetry, OTLP over HTTP, `URL`")
}

// logger returns a log in the wanted format.
func (s *frontSettings) logger(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: s.logLevel}
	if s.logFormat == "json" {
		return slog.New(slog.NewJSONHandler(w, options))
	}
	return slog.New(slog.NewTextHandler(w, options))
}

// What --max-frame may be: a connect request has to fit, and many requests have to fit into what
// members send each other.
const minFrame, maxFrame = 1 << 10, 16 << 20

// complete fills in what follows from other settings, and refuses what can't work.
func (s *frontSettings) complete() error {
	for i, w := range s.words {
		s.words[i] = strings.TrimSpace(w)
	}
	var wrong mistakes
	wrong.when(s.maxFrame < minFrame || s.maxFrame > maxFrame, "--max-frame %d: want %d to "+
		"%d bytes", s.maxFrame, minFrame, maxFrame)
	wrong.when(len(s.words) > 0 && zkcompat.CheckWords(s.words) != nil, "--four-letter-words: %w",
		zkcompat.CheckWords(s.words))
	wrong.when(s.maxPerAddress < 0, "--max-client-connections %d: want a number, 0 for no limit",
		s.maxPerAddress)
	wrong.when(s.maxConnections < 0, "--max-connections %d: want a number, 0 for what fits",
		s.maxConnections)
	wrong.when(s.clientMemory < 16*s.maxFrame, "--client-memory %d: want room for 16 requests of "+
		"--max-frame, %d bytes", s.clientMemory, 16*s.maxFrame)
	wrong.when(s.logSlower < 0, "--log-slower %v: want a time like 100ms, or 0 for none",
		s.logSlower)
	to, err := url.Parse(s.traceTo)
	wrong.when(s.traceTo != "" && (err != nil || to.Host == "" || to.Scheme != "http" &&
		to.Scheme != "https"), "--trace-to %q: want a URL like http://127.0.0.1:4318", s.traceTo)
	wrong.when(s.logFormat != "text" && s.logFormat != "json", "--log-format %q: want text or json",
		s.logFormat)
	wrong.add(s.guard.complete(s.zkListen))
	wrong.add(s.admin.complete(s.adminListen))
	wrong.add(s.dns.complete())
	wrong.when(s.confirmEvery != 0 && s.confirmEvery < 100*time.Millisecond,
		"--confirm-instances %v: want 100ms or more, or 0 for never", s.confirmEvery)
	for _, a := range [][2]string{{"--zk-listen", s.zkListen},
		{"--zk-tls-listen", s.guard.tlsListen}, {"--admin-listen", s.adminListen},
		{"--dns-listen", s.dns.listen}} {
		_, err := hostOf(a[1])
		wrong.when(a[1] != "" && err != nil, "%s %q: want HOST:PORT, or empty for none (%w)", a[0],
			a[1], err)
	}
	return wrong.err()
}

// front is what a process has in front of a cluster: the listeners for ZooKeeper clients and for
// operators.
type front struct {
	shown  *frontSettings
	log    *slog.Logger
	recent *admin.Log // what log was told last
	began  time.Time

	systemd systemdNotifier

	// The listeners are opened before anything is written, so that a taken port leaves no trace.
	// Nil: not wanted.
	zkListener    net.Listener
	tlsListener   net.Listener
	adminListener net.Listener
	guard         *guard      // constant once read, before anything else
	adminFiles    *adminFiles // likewise
	names         names

	// Nil until clients are served, then constant. Stays nil without a listener for them.
	clients atomic.Pointer[zkcompat.Server]
	leaving atomic.Bool // set when the stop begins

	services      services      // for the admin listener
	configuration configuration // likewise
	files         followers
	requests      *requests // likewise
	znodes        znodes    // likewise
	locks         locks     // likewise
	traces        tracing
	limits        clientLimits // likewise

	web  *http.Server
	work sync.WaitGroup // of web
	fail chan error     // why web, or DNS, ended by itself; never closed
}

func (f *front) init(s *frontSettings, log *slog.Logger) {
	f.shown, f.recent, f.began, f.fail = s, new(admin.Log), time.Now(), make(chan error, 2)
	f.log = f.recent.Over(log)
	f.systemd = newSystemdNotifier(f.log)
	f.names.metrics = discoveryprom.New()
	f.requests = newRequests(s.logSlower, f.log)
	f.locks.clients = &f.clients
	f.limits.init(f.requests, f.log)
}

// readFiles reads the files that settings name.
func (f *front) readFiles() (err error) {
	if f.guard, err = newGuard(&f.shown.guard, f.log); err != nil {
		return err
	}
	if f.adminFiles, err = newAdminFiles(&f.shown.admin, f.log); err != nil {
		return err
	}
	return f.files.open(f.shown.sync, f.shown.syncFile, f.shown.syncAgain, f.log)
}

// readFilesAgain is for SIGHUP. What can't be read stays as it was.
func (f *front) readFilesAgain() {
	err := errors.Join(f.guard.reload(), f.adminFiles.reload(), f.files.want.Reload())
	if err != nil {
		f.log.Warn("SIGHUP: files are not taken over, what they were before stays in use: "+
			"mend them", "err", err)
	}
}

// listen takes the ports.
func (f *front) listen() (err error) {
	if f.zkListener, err = listenForSessions("--zk-listen", f.shown.zkListen); err != nil {
		return err
	}
	if f.tlsListener, err = listenForSessions("--zk-tls-listen",
		f.shown.guard.tlsListen); err != nil {
		return err
	}
	if err = f.names.listen(&f.shown.dns); err != nil {
		return err
	}
	f.adminListener, err = listen("--admin-listen", f.shown.adminListen)
	return err
}

// serveClients begins to accept clients, with what c says of the cluster.
func (f *front) serveClients(c zkcompat.Config) error {
	if f.zkListener == nil && f.tlsListener == nil {
		return nil
	}
	s := f.shown
	c.Listen, c.Logger, c.FourLetterWords = f.zkListener, f.log, s.words
	c.Traffic, c.Gate = f.requests.sink, f.limits.gate
	c.MaxFrame, c.MaxPerAddress = int(s.maxFrame), s.maxPerAddress
	c.MaxConnections, c.MaxMemory = f.mostConnections(), int(s.clientMemory)
	f.guard.apply(&c, f.tlsListener)
	clients, err := zkcompat.Listen(c)
	if err != nil {
		return fmt.Errorf("serve clients: %w", err)
	}
	f.clients.Store(clients)
	return nil
}

// serveAdmin begins to answer operators. trusting says that other machines may read more than the
// three open paths.
func (f *front) serveAdmin(c admin.Config, trusting bool) error {
	if f.adminListener == nil {
		return nil
	}
	c.Access, c.Logger = f.adminFiles.access(&f.shown.admin, trusting), f.log
	c.Public = f.limits.public
	c.Services, c.Configuration, c.Tree = &f.services, &f.configuration, &f.znodes
	c.Requests, c.Limits = f.requests, &f.limits
	c.Log, c.Connections = f.recent, adminConnections()
	c.Metrics = append(c.Metrics, f.names.metrics, &f.limits,
		trafficprom.New(f.requests.all, f.requests.habits))
	h, err := admin.Handler(c)
	if err != nil {
		return err
	}
	if missing := f.adminFiles.missing(); missing != "" && !loopback(f.adminListener.Addr()) {
		served := "/healthz, /readyz and /metrics alone"
		if trusting {
			served = "no backups, and may change nothing,"
		}
		if c.Access.Discovery != 0 {
			served = "service discovery, and otherwise " + served
		}
		f.log.Warn("other machines get "+served+" from the admin listener: for the "+
			"rest, set "+missing, "address", f.adminListener.Addr())
	}
	f.web = &http.Server{
		Handler: h, ReadHeaderTimeout: 5 * time.Second, IdleTimeout: time.Minute,
		MaxHeaderBytes: 64 << 10,
		ErrorLog:       slog.NewLogLogger(f.log.Handler(), slog.LevelDebug),
	}
	var secure *tls.Config
	if f.adminFiles.certs != nil {
		secure = f.adminFiles.certs.Config()
	}
	l := newAdminListener(f.adminListener, secure, adminConnections(), f.log)
	f.work.Go(func() {
		if err := f.web.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			f.fail <- fmt.Errorf("the admin listener at %s failed: %w", f.adminListener.Addr(), err)
		}
		l.wait()
	})
	return nil
}

// addresses are where the listeners are, for the line that begins with ready.
func (f *front) addresses() (text string) {
	for _, l := range []struct {
		name string
		net.Listener
	}{{"clients", f.zkListener}, {"clients-tls", f.tlsListener}, {"admin", f.adminListener},
		{"dns", f.names.tcp}} {
		if l.Listener != nil {
			text += fmt.Sprintf(" %s=%s", l.name, l.Addr())
		}
	}
	return text + fmt.Sprintf(" after=%v", time.Since(f.began).Round(time.Millisecond))
}

// closeClients ends the clients' connections, so that they reconnect elsewhere.
func (f *front) closeClients(ctx context.Context) error {
	if clients := f.clients.Load(); clients != nil {
		return clients.Close(ctx)
	}
	var errs []error
	for _, l := range []net.Listener{f.zkListener, f.tlsListener} {
		if l != nil {
			errs = append(errs, l.Close())
		}
	}
	return errors.Join(errs...)
}

// closeAdmin ends the admin listener, and waits for what front has started.
func (f *front) closeAdmin(ctx context.Context) (err error) {
	defer f.traces.close(ctx)
	if f.web != nil {
		// What was asked is answered, that this member leaves for one; a stream that takes its time
		// is cut.
		soon, cancel := context.WithTimeout(ctx, time.Second)
		if f.web.Shutdown(soon) != nil {
			err = f.web.Close()
		}
		cancel()
	} else if f.adminListener != nil {
		err = f.adminListener.Close()
	}
	f.work.Wait()
	return err
}
