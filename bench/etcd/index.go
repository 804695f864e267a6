package main

import (
	"context"
	"encoding/json"
	"net"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/strata-coord/strata/bench/discovery/driver/keyindex"
)

const indexPrefix = "/app/"

// keepIndex runs the workload of package keyindex against etcd.
func keepIndex(ctx context.Context, servers, plan string) error {
	var p keyindex.Plan
	if err := json.Unmarshal([]byte(plan), &p); err != nil {
		return err
	}
	return keyindex.Run(ctx, indexStore{strings.Split(servers, ",")}, p, os.Stdin, os.Stdout)
}

// indexStore implements keyindex.System.
type indexStore struct{ members members }

func (s indexStore) Writer(ctx context.Context, server int) (keyindex.Writer, error) {
	client, err := s.members.connect(ctx, server)
	return indexClient{client}, err
}

func (s indexStore) Watcher(ctx context.Context, m *keyindex.Meter) (keyindex.Watcher, error) {
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		return m.Count(new(net.Dialer).DialContext(ctx, "tcp", addr))
	}
	client, err := clientv3.New(clientv3.Config{
		Endpoints: s.members, DialTimeout: 5 * time.Second, Logger: zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	})
	if err != nil {
		return nil, err
	}
	if _, err := client.Get(ctx, indexPrefix); err != nil { // connects before the measurement
		client.Close()
		return nil, err
	}
	return indexClient{client}, nil
}

type indexClient struct{ client *clientv3.Client }

func (c indexClient) Close() error { return c.client.Close() }

func (c indexClient) Put(ctx context.Context, keys []string, value []byte) error {
	ops := make([]clientv3.Op, len(keys))
	for i, key := range keys {
		ops[i] = clientv3.OpPut(indexPrefix+key, string(value))
	}
	_, err := c.client.Txn(ctx).Then(ops...).Commit()
	return err
}

// Watch lists the keys in one request, and watches from its revision. The client resumes the watch
// by itself after a failover.
func (c indexClient) Watch(ctx context.Context, put func(string, []byte), loaded func()) error {
	list, err := c.client.Get(ctx, indexPrefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	for _, kv := range list.Kvs {
		put(string(kv.Key), kv.Value)
	}
	loaded()
	from := clientv3.WithRev(list.Header.Revision + 1)
	for r := range c.client.Watch(ctx, indexPrefix, clientv3.WithPrefix(), from) {
		if err := r.Err(); err != nil {
			return err
		}
		for _, e := range r.Events {
			put(string(e.Kv.Key), e.Kv.Value)
		}
	}
	return ctx.Err()
}
