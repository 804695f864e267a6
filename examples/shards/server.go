package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/strata-coord/strata"
	"github.com/strata-coord/strata/coord/shard"
)

const (
	group  = "/store/group"
	shards = 6

	maxValue    = 1 << 20  // bytes
	maxSnapshot = 64 << 20 // bytes; a real store would stream its snapshots
	peerTimeout = time.Second
)

// server is one instance of the store.
type server struct {
	node     strata.Client
	addr     string
	peers    *http.Client
	replicas [shards]atomic.Pointer[replica] // nil unless the shard is placed here

	instance *shard.Instance
	web      *http.Server
	serving  sync.WaitGroup
}

// startServer serves on listener, and reaches other instances through transport. cfg provides the
// instance's name, zone, limits and timeouts.
func startServer(ctx context.Context, node strata.Client, listener net.Listener,
	transport http.RoundTripper, cfg shard.Config,
) (*server, error) {
	s := &server{node: node, addr: listener.Addr().String(),
		peers: &http.Client{Transport: transport, Timeout: peerTimeout}}
	cfg.Spec, cfg.Addr = shard.Spec{Shards: shards, Secondaries: minReplicas - 1}, s.addr
	cfg.Replica, cfg.Primary = s.runReplica, s.runPrimary
	var err error
	if s.instance, err = shard.Join(ctx, node, group, cfg); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	mux := http.NewServeMux()
	mux.Handle("GET /values", s.instance.Middleware(keyOf, http.HandlerFunc(s.handleGet)))
	mux.Handle("PUT /values", s.instance.Middleware(keyOf, http.HandlerFunc(s.handlePut)))
	mux.HandleFunc("POST /replica", s.handleMessage) // a real store would authenticate its peers
	mux.HandleFunc("GET /ready", s.handleReady)
	s.web = &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	s.serving.Go(func() { _ = s.web.Serve(listener) }) // returns when the server is closed
	return s, nil
}

// keyOf returns the shard key of a request. Clients and servers must use the same function.
func keyOf(r *http.Request) string { return r.URL.Query().Get("key") }

// replicaOf returns the replica of shard n, or responds with an error and returns nil.
func (s *server) replicaOf(w http.ResponseWriter, n int) (r *replica) {
	if n >= 0 && n < shards {
		r = s.replicas[n].Load()
	}
	if r == nil {
		http.Error(w, "the shard is not loaded", http.StatusServiceUnavailable)
	}
	return r
}

// handleReady is the readiness probe. A rolling restart must wait for it before it stops the next
// instance, which may have the only other replica of a shard.
func (s *server) handleReady(w http.ResponseWriter, _ *http.Request) {
	if err := s.instance.ReadyErr(); err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func (s *server) handleGet(w http.ResponseWriter, r *http.Request) {
	grant, _ := shard.FromContext(r.Context())
	local := s.replicaOf(w, grant.Shard)
	if local == nil {
		return
	}
	value, ok := local.get(keyOf(r))
	if !ok {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, value)
}

func (s *server) handlePut(w http.ResponseWriter, r *http.Request) {
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxValue))
	if err != nil || !utf8.Valid(value) || !utf8.ValidString(keyOf(r)) {
		http.Error(w, "the key and value must be text, of at most 1 MiB", http.StatusBadRequest)
		return
	}
	grant, _ := shard.FromContext(r.Context())
	local := s.replicaOf(w, grant.Shard)
	if local == nil {
		return
	}
	done := make(chan error, 1)
	select {
	case local.writes <- write{keyOf(r), string(value), done}:
		err = <-done
	case <-r.Context().Done():
		err = context.Cause(r.Context())
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func (s *server) handleMessage(w http.ResponseWriter, r *http.Request) {
	var m message
	if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxSnapshot)).Decode(&m); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	local := s.replicaOf(w, m.Shard)
	if local == nil {
		return
	}
	result, err := local.apply(m)
	if err != nil {
		http.Error(w, err.Error(), http.StatusConflict)
		return
	}
	_ = json.NewEncoder(w).Encode(result) // the primary notices a broken connection
}

// post sends a message to the instance at addr.
func (s *server) post(ctx context.Context, addr string, m message) (result reply, err error) {
	body, err := json.Marshal(m)
	if err == nil {
		body, err = call(ctx, s.peers, http.MethodPost, "http://"+addr+"/replica", body)
	}
	if err == nil {
		err = json.Unmarshal(body, &result)
	}
	return result, err
}

// shutdown moves the server's shards elsewhere, and then stops it.
func (s *server) shutdown(ctx context.Context) error {
	defer s.close()
	if err := errors.Join(s.instance.Drain(ctx), s.instance.Close()); err != nil {
		return err
	}
	// Keep rejecting requests until callers have the new routes. A caller can retry a rejected
	// write, but not one whose connection broke.
	sleep(ctx, time.Second)
	return nil
}

func (s *server) close() {
	_ = errors.Join(s.instance.Close(), s.web.Close()) // there is nothing left to recover
	s.serving.Wait()
}
