package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// probe measures the writes of one client at the first server, beside spec.Rate other writes per
// second. It mirrors Probe in package bench/zk.
func probe(ctx context.Context, spec Spec, out *output) error {
	clients, err := connect(ctx, spec, 1+len(spec.Servers))
	if err != nil {
		return err
	}
	if err := fill(ctx, clients[0], spec); err != nil {
		return err
	}
	stop, background := make(chan struct{}), make(chan error, 1)
	go func() { background <- writeAtRandom(ctx, clients[1:], spec, stop) }()
	text := value(spec.Size)
	err = runCallers(spec, out, 1, func(int, *rand.Rand) (time.Duration, error) {
		time.Sleep(rand.N(spec.Pause + 1))
		began := time.Now()
		_, err := clients[0].Put(ctx, key(rand.IntN(spec.Keys)), text)
		return time.Since(began), err
	})
	close(stop)
	return errors.Join(err, <-background)
}

// writeAtRandom sends spec.Rate writes per second, at random times and through random clients,
// without waiting for responses. After stop is closed, it waits for the writes in flight and
// returns the first error.
func writeAtRandom(ctx context.Context, clients []*clientv3.Client, spec Spec,
	stop <-chan struct{},
) error {
	var (
		writes  sync.WaitGroup
		once    sync.Once
		failure error
	)
	text := value(spec.Size)
	for due := time.Now(); ; {
		due = due.Add(time.Duration(rand.ExpFloat64() / spec.Rate * float64(time.Second)))
		select {
		case <-stop:
			writes.Wait()
			return failure
		case <-time.After(time.Until(due)):
		}
		writes.Go(func() {
			c := clients[rand.IntN(len(clients))]
			if _, err := c.Put(ctx, key(rand.IntN(spec.Keys)), text); err != nil {
				once.Do(func() { failure = fmt.Errorf("background traffic: %w", err) })
			}
		})
	}
}
