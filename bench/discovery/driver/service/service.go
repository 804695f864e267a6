// Package service is an HTTP service that uses a coordination library, as a member or as a client.
// It is in this module because both the Strata and the etcd driver import it.
//
// A request to [PathWork] is the application's traffic. The other paths control the instance, and
// respond in JSON.
package service

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

// Command is the subcommand of a driver that calls Serve. Its argument is a Spec in JSON.
const Command = "service"

// These are the service's paths.
const (
	PathWork   = "/work"   // computes for RequestCost
	PathState  = "/state"  // returns a State
	PathCosts  = "/costs"  // returns the Costs of as many calls as the query string specifies
	PathHold   = "/hold"   // acquires a lock, registers, and starts to write occasionally
	PathReport = "/report" // returns a Report of the time since PathHold
	PathUpload = "/upload" // writes 900 kB
)

const (
	// Registry is the parent of the instances' registrations.
	Registry = "/services/api"

	valueSize, uploadSize = 100, 900_000
	writePause            = 250 * time.Millisecond
	writeTimeout          = 10 * time.Second
)

// Spec describes one instance. The first len(Peers) instances are members, and the others clients.
type Spec struct {
	Index   int
	Name    string
	Listen  string   // the address of the service
	Dir     string   // a member's data directory
	TLSDir  string   // has ca.pem, cert.pem and key.pem, and a member's strata.key
	Peers   []string // the addresses at which the members reach each other
	Servers []string // the addresses at which etcd's members serve clients with TLS
	Plain   []string // the addresses at which they serve clients without TLS
}

// IsMember reports whether the instance embeds a member.
func (s Spec) IsMember() bool { return s.Index < len(s.Peers) }

// Library is the coordination library of one instance. Its methods may be called concurrently.
type Library interface {
	State() State
	// Put creates or overwrites a value.
	Put(ctx context.Context, path string, value []byte) error
	// Get reads a value linearizably. It returns the revision that created the value, or 0 if the
	// value does not exist.
	Get(ctx context.Context, path string) (created int64, err error)
	// Lock acquires a lock. The channel is closed when the lock is lost.
	Lock(ctx context.Context, path string) (lost <-chan struct{}, unlock func(context.Context) error, err error)
	// Register creates a child of Registry that lasts as long as the session.
	Register(ctx context.Context, name, addr string) error
	Close() error
}

// Opener opens the library of an instance.
type Opener func(ctx context.Context, spec Spec) (Library, error)

// State is an instance's view of the cluster.
type State struct {
	Ready, Leader bool
	Term          int // 0 for a client
}

// Report describes how the library has served the application.
type Report struct {
	LockLost, RegistrationLost bool
	Writes                     []Write
}

// Write is one of the application's occasional writes.
type Write struct {
	Began  time.Time
	Took   time.Duration
	Failed bool
}

type instance struct {
	Spec
	library Library
	writer  sync.WaitGroup

	mu         sync.Mutex // guards the fields below
	lockLost   <-chan struct{}
	registered int64 // the revision that created the registration
	writes     []Write
}

// Serve runs the instance of a Spec in JSON until ctx is canceled.
func Serve(ctx context.Context, spec string, open Opener) (err error) {
	s := &instance{}
	if err := json.Unmarshal([]byte(spec), &s.Spec); err != nil {
		return fmt.Errorf("decode the description of the instance: %w", err)
	}
	if s.library, err = open(ctx, s.Spec); err != nil {
		return err
	}
	defer s.library.Close()
	defer s.writer.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	server := &http.Server{Addr: s.Listen, Handler: s.handler(ctx)}
	context.AfterFunc(ctx, func() { server.Close() })
	if err := server.ListenAndServe(); ctx.Err() == nil {
		return err
	}
	return nil
}

// handler calls the library with ctx, because locks and registrations outlast their request.
func (s *instance) handler(ctx context.Context) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var result any
		var err error
		switch r.URL.Path {
		case PathWork:
			err = compute(RequestCost)
		case PathState:
			result = s.library.State()
		case PathCosts:
			result, err = s.measureCosts(ctx, r.URL.RawQuery)
		case PathHold:
			err = s.hold(ctx)
		case PathReport:
			result, err = s.report(ctx)
		case PathUpload:
			err = s.write(ctx, uploadSize)
		default:
			err = fmt.Errorf("unknown path %q", r.URL.Path)
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		_ = json.NewEncoder(w).Encode(result) // fails only if the caller has disconnected
	}
}

func (s *instance) valuePath() string { return "/values/" + s.Name }

func (s *instance) write(ctx context.Context, size int) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	value := make([]byte, size)
	rand.Read(value) // prevents compression
	return s.library.Put(ctx, s.valuePath(), value)
}

func (s *instance) hold(ctx context.Context) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lockLost, _, err = s.library.Lock(ctx, "/locks/"+s.Name); err != nil {
		return err
	}
	if err := s.library.Register(ctx, s.Name, s.Listen); err != nil {
		return err
	}
	if s.registered, err = s.library.Get(ctx, Registry+"/"+s.Name); err != nil {
		return err
	}
	if s.registered == 0 {
		return fmt.Errorf("the registration of %s is missing from %s", s.Name, Registry)
	}
	s.writer.Go(func() { s.keepWriting(ctx) })
	return nil
}

func (s *instance) keepWriting(ctx context.Context) {
	for burst.Sleep(ctx, writePause) == nil {
		began := time.Now()
		err := s.write(ctx, valueSize)
		s.mu.Lock()
		s.writes = append(s.writes, Write{Began: began, Took: time.Since(began), Failed: err != nil})
		s.mu.Unlock()
	}
}

// report counts a registration as lost even if the library has recreated it.
func (s *instance) report(ctx context.Context) (Report, error) {
	created, err := s.library.Get(ctx, Registry+"/"+s.Name)
	if err != nil {
		return Report{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := Report{RegistrationLost: created != s.registered, Writes: s.writes}
	select {
	case <-s.lockLost:
		r.LockLost = true
	default:
	}
	return r, nil
}
