// Package burst runs one group of the overload scenario's clients in a helper process. It is in
// this module because both the Strata and the etcd driver import it.
package burst

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

const (
	// Command is the subcommand of a driver that calls Serve. Its argument is a Spec in JSON.
	Command = "burst-clients"
	// SessionTimeout is the timeout of every session or lease.
	SessionTimeout = 10 * time.Second

	subtreePath = "/data"
	configPath  = "/config/value"
	writtenPath = "/written"
	valueSize   = 100
	writePause  = 500 * time.Millisecond
	retryPause  = time.Second
)

// Role selects the behavior of a group's clients.
type Role string

// These are the roles.
const (
	Connect Role = "connect" // only opens its client
	Fill    Role = "fill"    // creates the configuration value, and its share of the subtree
	Load    Role = "load"    // reads the subtree once
	Read    Role = "read"    // keeps reading the subtree from Spec.Callers goroutines
	Session Role = "session" // only keeps a session
	Watch   Role = "watch"   // holds a lock, and watches the configuration value
	Write   Role = "write"   // holds a lock, and writes occasionally
)

// Spec describes a group of clients, each of which has its own connection.
type Spec struct {
	Role    Role
	Clients int
	Opening int // the number of clients that start concurrently
	Callers int
	Keys    int // the size of the subtree

	Go      bool     // the clients use agent.Open
	Servers []string // client i starts at server i modulo their number, if its library allows that
	TLSDir  string   // has ca.pem, cert.pem and key.pem; if empty, TLS is disabled
}

// Client is a client of one system. It reconnects by itself, and lasts until the process exits. Its
// methods may be called concurrently.
type Client interface {
	Connected() bool
	// OpenSession and Lock return a channel that is closed when the session or the lock is lost.
	// Lock requires an open session.
	OpenSession(ctx context.Context) (<-chan struct{}, error)
	Lock(ctx context.Context, path string) (<-chan struct{}, error)
	// Watch reads a value, and subscribes to its changes.
	Watch(ctx context.Context, path string) error
	// Put creates or overwrites a value.
	Put(ctx context.Context, path string, value []byte) error
	// ReadSubtree reads the values of all children of path, and counts them as they arrive.
	ReadSubtree(ctx context.Context, path string, count func(int)) error
}

// Opener creates client i of a group. The client may pass background errors to report.
type Opener func(ctx context.Context, spec Spec, i int, report func(error)) (Client, error)

// ErrRejected means that a client has concluded that a server rejects its credentials.
var ErrRejected = errors.New("rejected credentials")

// Status is the state of a group.
type Status struct {
	Started    int           // clients that have completed their role's initial requests
	Connected  int           // started clients that have a connection now
	Reads      int           // completed reads of the subtree
	Values     int           // values that were read, including those of incomplete reads
	Lost       []int         // clients that lost their lock, or their session in the role Session
	Pause      time.Duration // the longest time between two successful writes of any client
	SinceWrite time.Duration // the longest time since any client's latest successful write
	Rejections int           // errors that matched ErrRejected
	LastError  string
}

type group struct {
	Spec
	open  Opener
	tasks sync.WaitGroup

	mu        sync.Mutex // guards the fields below
	status    Status
	clients   []Client
	lastWrite map[int]time.Time
}

// Serve runs the clients of a Spec in JSON. It responds to each line of input with a Status in
// JSON, and returns at the end of the input.
func Serve(ctx context.Context, spec string, open Opener, input io.Reader, w io.Writer) error {
	g := &group{open: open, lastWrite: make(map[int]time.Time)}
	if err := json.Unmarshal([]byte(spec), &g.Spec); err != nil {
		return fmt.Errorf("decode the description of the clients: %w", err)
	}
	defer g.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opening := make(chan struct{}, g.Opening)
	for i := range g.Clients {
		g.tasks.Go(func() {
			opening <- struct{}{}
			g.startClient(ctx, i)
			<-opening
		})
	}
	lines := bufio.NewScanner(input)
	for lines.Scan() {
		if err := json.NewEncoder(w).Encode(g.snapshot()); err != nil {
			return err
		}
	}
	return lines.Err()
}

// startClient sends the initial requests of client i, and starts its background work. Once ctx is
// done, retry skips all remaining steps.
func (g *group) startClient(ctx context.Context, i int) {
	var c Client
	g.retry(ctx, func() (err error) {
		c, err = g.open(ctx, g.Spec, i, g.recordError)
		return err
	})
	switch g.Role {
	case Fill:
		g.put(ctx, c, configPath)
		for key := i; key < g.Keys; key += g.Clients {
			g.put(ctx, c, fmt.Sprintf("%s/entry-%024d", subtreePath, key))
		}
	case Load:
		g.readSubtree(ctx, c)
	case Read:
		for range g.Callers {
			g.tasks.Go(func() {
				for ctx.Err() == nil {
					g.readSubtree(ctx, c)
				}
			})
		}
	case Session:
		g.hold(ctx, c, i)
	case Watch:
		g.hold(ctx, c, i)
		g.retry(ctx, func() error { return c.Watch(ctx, configPath) })
	case Write:
		g.hold(ctx, c, i)
		g.write(ctx, c, i)
		g.tasks.Go(func() {
			for Sleep(ctx, writePause) == nil {
				g.write(ctx, c, i)
			}
		})
	}
	if ctx.Err() == nil {
		g.update(func() { g.clients = append(g.clients, c) })
	}
}

// hold opens a session, acquires the role's lock if it has one, and records a later loss.
func (g *group) hold(ctx context.Context, c Client, i int) {
	var lost <-chan struct{}
	g.retry(ctx, func() (err error) {
		lost, err = c.OpenSession(ctx)
		if err == nil && g.Role != Session {
			lost, err = c.Lock(ctx, fmt.Sprintf("/locks/%d-%d", os.Getpid(), i))
		}
		return err
	})
	g.tasks.Go(func() {
		select {
		case <-lost:
			g.update(func() { g.status.Lost = append(g.status.Lost, i) })
		case <-ctx.Done():
		}
	})
}

func (g *group) put(ctx context.Context, c Client, path string) {
	value := fmt.Appendf(nil, `"%0*d"`, valueSize-2, 0) // valid JSON, for config.Bind
	g.retry(ctx, func() error { return c.Put(ctx, path, value) })
}

func (g *group) write(ctx context.Context, c Client, i int) {
	g.put(ctx, c, writtenPath)
	g.update(func() {
		if last, ok := g.lastWrite[i]; ok {
			g.status.Pause = max(g.status.Pause, time.Since(last))
		}
		g.lastWrite[i] = time.Now()
	})
}

func (g *group) readSubtree(ctx context.Context, c Client) {
	g.retry(ctx, func() error {
		var n int
		err := c.ReadSubtree(ctx, subtreePath, func(values int) {
			g.update(func() {
				n += values
				g.status.Values += values
			})
		})
		if err != nil {
			return err
		}
		if n != g.Keys {
			return fmt.Errorf("read %s: got %d values, want %d", subtreePath, n, g.Keys)
		}
		g.update(func() { g.status.Reads++ })
		return nil
	})
}

// retry calls f until it succeeds or ctx is done.
func (g *group) retry(ctx context.Context, f func() error) {
	for ctx.Err() == nil {
		err := f()
		if err == nil {
			return
		}
		g.recordError(err)
		_ = Sleep(ctx, retryPause) // the loop checks ctx
	}
}

func (g *group) recordError(err error) {
	g.update(func() {
		g.status.LastError = err.Error()
		if errors.Is(err, ErrRejected) {
			g.status.Rejections++
		}
	})
}

func (g *group) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
}

func (g *group) snapshot() Status {
	g.mu.Lock()
	s, clients := g.status, g.clients
	for _, last := range g.lastWrite {
		s.SinceWrite = max(s.SinceWrite, time.Since(last))
	}
	g.mu.Unlock()
	s.Started, s.Pause = len(clients), max(s.Pause, s.SinceWrite)
	for _, c := range clients {
		if c.Connected() {
			s.Connected++
		}
	}
	return s
}

// Sleep waits for d, and returns an error if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
