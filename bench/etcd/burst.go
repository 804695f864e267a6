package main

import (
	"context"
	"path/filepath"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc/connectivity"

	"github.com/strata-coord/strata/bench/discovery/driver/burst"
)

// burstClient implements burst.Client. It connects to all members, and spreads its requests.
type burstClient struct {
	client  *clientv3.Client
	session *concurrency.Session
}

func openBurstClient(ctx context.Context, spec burst.Spec, _ int, _ func(error)) (burst.Client, error) {
	config := clientv3.Config{Context: ctx, Endpoints: spec.Servers, Logger: zap.NewNop()}
	if spec.TLSDir != "" {
		var err error
		if config.TLS, err = clientTLS(filepath.Join(spec.TLSDir, "ca.pem")); err != nil {
			return nil, err
		}
	}
	client, err := clientv3.New(config)
	return &burstClient{client: client}, err
}

func (c *burstClient) Connected() bool {
	return c.client.ActiveConnection().GetState() == connectivity.Ready
}

func (c *burstClient) OpenSession(context.Context) (<-chan struct{}, error) {
	s, err := concurrency.NewSession(c.client, concurrency.WithTTL(int(burst.SessionTimeout.Seconds())))
	if err != nil {
		return nil, err
	}
	c.session = s
	return s.Done(), nil
}

func (c *burstClient) Lock(ctx context.Context, path string) (<-chan struct{}, error) {
	return c.session.Done(), concurrency.NewMutex(c.session, path).Lock(ctx)
}

func (c *burstClient) Watch(ctx context.Context, path string) error {
	if _, err := c.client.Get(ctx, path); err != nil {
		return err
	}
	created := <-c.client.Watch(ctx, path, clientv3.WithCreatedNotify())
	return created.Err()
}

func (c *burstClient) Put(ctx context.Context, path string, value []byte) error {
	_, err := c.client.Put(ctx, path, string(value))
	return err
}

func (c *burstClient) ReadSubtree(ctx context.Context, path string, count func(int)) error {
	r, err := c.client.Get(ctx, path+"/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	count(len(r.Kvs))
	return nil
}
