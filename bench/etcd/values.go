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

// compareValues has etcd do what package values asks for.
func compareValues(ctx context.Context, servers, plan string) error {
	var p values.Plan
	if err := json.Unmarshal([]byte(plan), &p); err != nil {
		return err
	}
	v := &kept{members: strings.Split(servers, ",")}
	var err error
	if v.first, err = v.members.connect(ctx, 0); err != nil {
		return err
	}
	return values.Run(ctx, v, p, os.Stdout)
}

// kept is a value of etcd. Its connections end with the process.
type kept struct {
	members members
	first   *clientv3.Client
}

const keptKey = "/config/value"

func (k *kept) Put(ctx context.Context, value []byte) error {
	_, err := k.first.Put(ctx, keptKey, string(value))
	return err
}

// Follow has a connection for each program, as they are on different machines.
func (k *kept) Follow(ctx context.Context, program int, heard func([]byte)) error {
	client, err := k.members.connect(ctx, program%k.members.Servers())
	if err != nil {
		return err
	}
	got, err := client.Get(ctx, keptKey)
	if err != nil {
		return err
	}
	heard(got.Kvs[0].Value)
	changes := client.Watch(ctx, keptKey, clientv3.WithRev(got.Header.Revision+1),
		clientv3.WithCreatedNotify())
	if r := <-changes; !r.Created {
		return fmt.Errorf("create watch: %w", r.Err())
	}
	go func() { // until ctx ends
		for r := range changes {
			for _, e := range r.Events {
				heard(e.Kv.Value)
			}
		}
	}()
	return nil
}

func (k *kept) get(ctx context.Context, times int, how ...clientv3.OpOption) error {
	for range times {
		if _, err := k.first.Get(ctx, keptKey, how...); err != nil {
			return err
		}
	}
	return nil
}

func (k *kept) Read(ctx context.Context, times int) error {
	return k.get(ctx, times, clientv3.WithSerializable())
}

func (k *kept) ReadLatest(ctx context.Context, times int) error { return k.get(ctx, times) }

// Versions asks for all at once. A watch could tell the past too, but takes a tenth of a second to
// begin.
func (k *kept) Versions(ctx context.Context, n int) error {
	now, err := k.first.Get(ctx, keptKey)
	if err != nil {
		return err
	}
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() { // nothing else was written
			_, errs[i] = k.first.Get(ctx, keptKey, clientv3.WithRev(now.Header.Revision-int64(i)),
				clientv3.WithSerializable())
		})
	}
	all.Wait()
	return errors.Join(errs...)
}
