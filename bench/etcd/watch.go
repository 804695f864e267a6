package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"
)

// connections is the number of connections that the watchers share. More would not be faster.
const connections = 100

// watch delivers spec.Rounds changes of one key to spec.Sessions watchers. Each has its own stream,
// as separate clients would. Latency lasts from the put to the event.
func watch(ctx context.Context, spec Spec, out *output) error {
	const path = "/bench/watched"
	clients, err := connect(ctx, spec, connections)
	if err != nil {
		return err
	}
	watching, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	seen := make([]atomic.Int64, spec.Sessions)
	var missing, created atomic.Int64
	all, ready := make(chan struct{}, 1), make(chan struct{})
	missing.Store(-1)
	epoch := time.Now()
	for i := range spec.Sessions {
		// The client keeps a stream for each different set of metadata.
		own := metadata.NewOutgoingContext(watching, metadata.Pairs("watcher", strconv.Itoa(i)))
		wg.Go(func() {
			for r := range clients[i%len(clients)].Watch(own, path, clientv3.WithCreatedNotify()) {
				if r.Created {
					if created.Add(1) == int64(spec.Sessions) {
						close(ready)
					}
					continue
				}
				seen[i].Store(int64(time.Since(epoch)))
				if missing.Add(-1) == 0 {
					all <- struct{}{}
				}
			}
		})
	}
	if err := await(ctx, ready, &missing); err != nil {
		return err
	}
	latency, last := newLatency(), []float64{}
	var busy time.Duration
	text := value(spec.Size)
	for r := range spec.Rounds + 1 {
		if r == 1 { // round 0 is the warm-up
			if err := out.mark("begin"); err != nil {
				return err
			}
		}
		missing.Store(int64(spec.Sessions))
		began := time.Since(epoch)
		if _, err := clients[0].Put(ctx, path, text); err != nil {
			return err
		}
		if err := await(ctx, all, &missing); err != nil {
			return err
		}
		if r == 0 {
			continue
		}
		var end time.Duration
		for i := range seen {
			d := time.Duration(seen[i].Load()) - began
			add(latency, d)
			end = max(end, d)
		}
		last = append(last, end.Seconds())
		busy += end
	}
	if err := out.mark("end"); err != nil {
		return err
	}
	slices.Sort(last)
	return out.result(Result{Count: latency.TotalCount(), Seconds: busy.Seconds(),
		Values: map[string]float64{"last": last[len(last)/2]}}, latency)
}

func await(ctx context.Context, done <-chan struct{}, missing *atomic.Int64) error {
	limit := time.NewTimer(time.Minute)
	defer limit.Stop()
	select {
	case <-done:
		return nil
	case <-limit.C:
		return fmt.Errorf("%d watchers were not notified within a minute", missing.Load())
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
