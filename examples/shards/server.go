package main

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/shard"
)

const shards = 24

// storage stands in for a database that checks fencing tokens.
type storage struct {
	mu     sync.Mutex
	tokens [shards]int64
	counts [shards]int64
}

func (s *storage) increment(grant shard.Grant) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if grant.Token < s.tokens[grant.Shard] {
		return errors.New("stale fencing token")
	}
	s.tokens[grant.Shard] = grant.Token
	s.counts[grant.Shard]++
	return nil
}

func (s *storage) total() (sum int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.counts {
		sum += n
	}
	return sum
}

// server is one instance of the service.
type server struct {
	instance *shard.Instance
	web      *http.Server
	serving  sync.WaitGroup
}

func startServer(
	ctx context.Context, node *coord.Node, store *storage, name, zone string,
) (*server, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	instance, err := shard.Join(ctx, node, group, shard.Config{
		Spec: shard.Spec{Shards: shards, Secondaries: 1},
		Name: name, Addr: listener.Addr().String(), Zone: zone,
		Replica: func(ctx context.Context, _ int, ready func()) {
			time.Sleep(50 * time.Millisecond) // load the shard
			ready()
			<-ctx.Done()
		},
	})
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		grant, _ := shard.FromContext(r.Context())
		if err := store.increment(grant); err != nil {
			http.Error(w, err.Error(), http.StatusPreconditionFailed)
		}
	})
	s := &server{instance: instance, web: &http.Server{
		Handler: instance.Middleware(keyOf, handler), ReadHeaderTimeout: 5 * time.Second,
	}}
	s.serving.Go(func() { _ = s.web.Serve(listener) }) // returns when the server is closed
	return s, nil
}

// shutdown stops the server without failing a request.
func (s *server) shutdown(ctx context.Context) error {
	if err := errors.Join(s.instance.Drain(ctx), s.instance.Close()); err != nil {
		return err
	}
	// Keep rejecting requests until callers have the new routes. A caller can retry a rejected
	// POST, but not one whose connection broke.
	time.Sleep(time.Second)
	s.close()
	return nil
}

func (s *server) close() {
	_ = errors.Join(s.instance.Close(), s.web.Close()) // there is nothing left to recover
	s.serving.Wait()
}
