package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/strata-coord/strata/bench/discovery/driver/values"
)

// compareValues runs the configuration workload of package values against etcd.
func compareValues(ctx context.Context, servers, plan string) error {
	var p values.Plan
	if err := json.Unmarshal([]byte(plan), &p); err != nil {
		return err
	}
	v := &valueStore{members: strings.Split(servers, ",")}
	var err error
	if v.first, err = v.members.connect(ctx, 0); err != nil {
		return err
	}
	return values.Run(ctx, v, p, os.Stdout)
}

// valueStore implements values.System. Its connections close when the process exits.
type valueStore struct {
	members members
	first   *clientv3.Client
}

const valueKey = "/config/value"

func (k *valueStore) Put(ctx context.Context, value []byte) error {
	_, err := k.first.Put(ctx, valueKey, string(value))
	return err
}

// Follow opens one connection per client, as clients on separate machines would.
func (k *valueStore) Follow(ctx context.Context, registrar int, onChange func([]byte)) error {
	client, err := k.members.connect(ctx, registrar%k.members.Servers())
	if err != nil {
		return err
	}
	got, err := client.Get(ctx, valueKey)
	if err != nil {
		return err
	}
	onChange(got.Kvs[0].Value)
	changes := client.Watch(ctx, valueKey, clientv3.WithRev(got.Header.Revision+1),
		clientv3.WithCreatedNotify())
	if r := <-changes; !r.Created {
		return fmt.Errorf("create watch: %w", r.Err())
	}
	go func() { // exits when ctx is canceled
		for r := range changes {
			for _, e := range r.Events {
				onChange(e.Kv.Value)
			}
		}
	}()
	return nil
}

func (k *valueStore) get(ctx context.Context, times int, opts ...clientv3.OpOption) error {
	for range times {
		if _, err := k.first.Get(ctx, valueKey, opts...); err != nil {
			return err
		}
	}
	return nil
}

func (k *valueStore) Read(ctx context.Context, times int) error {
	return k.get(ctx, times, clientv3.WithSerializable())
}

func (k *valueStore) ReadLatest(ctx context.Context, times int) error { return k.get(ctx, times) }

// Versions reads all revisions concurrently, with linearizable reads as Strata does. A watch could
// also replay them, but takes 100 ms to start.
func (k *valueStore) Versions(ctx context.Context, n int) error {
	now, err := k.first.Get(ctx, valueKey)
	if err != nil {
		return err
	}
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { // revisions are consecutive, because no other key is written
			_, errs[i] = k.first.Get(ctx, valueKey, clientv3.WithRev(now.Header.Revision-int64(i)))
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
