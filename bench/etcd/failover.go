package main

import (
	"context"
	"fmt"
	"io"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	writeBeforeKill    = 500 * time.Millisecond // writes run this long before the leader fails
	writeAfterRecovery = 700 * time.Millisecond // and this long after they have resumed
	requestTimeout     = 500 * time.Millisecond // for one write
	recoveryTimeout    = 60 * time.Second
)

// failover is the equivalent of zk.Failover: one client writes sequentially to the surviving
// members.
func failover(ctx context.Context, spec Spec, out *output, input io.Reader) error {
	c, err := clientv3.New(clientv3.Config{Context: ctx, Endpoints: spec.Servers,
		DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
	if err != nil {
		return err
	}
	defer c.Close()
	dir := fmt.Sprintf("/bench/failover-%x/", time.Now().UnixNano())
	killed := make(chan time.Time, 1)
	go func() {
		// The read returns when the runner confirms the failure or exits.
		if _, err := input.Read(make([]byte, 16)); err == nil {
			killed <- time.Now()
		}
	}()
	var acked int
	var gap time.Duration
	var at time.Time
	began, last, killRequested := time.Now(), time.Now(), false
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case at = <-killed:
		default:
		}
		if !killRequested && acked > 0 && time.Since(began) > writeBeforeKill {
			killRequested, gap, began = true, 0, time.Now()
			if err := out.mark("kill"); err != nil {
				return err
			}
		}
		if !at.IsZero() && last.After(at) && time.Since(at) > writeAfterRecovery+gap {
			break
		}
		if time.Since(began) > recoveryTimeout {
			return fmt.Errorf("writes did not resume within %v of the leader failure", recoveryTimeout)
		}
		call, cancel := context.WithTimeout(ctx, requestTimeout)
		_, err := c.Put(call, fmt.Sprintf("%s%08d", dir, acked), "x")
		cancel()
		if err != nil {
			continue // retry the same write
		}
		now := time.Now()
		gap, last = max(gap, now.Sub(last)), now
		acked++
	}
	r, err := c.Get(ctx, dir, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return err
	}
	if int(r.Count) < acked {
		return fmt.Errorf("%d of %d acknowledged writes were lost", acked-int(r.Count), acked)
	}
	return out.result(Result{Count: int64(acked), Seconds: time.Since(began).Seconds(),
		Values: map[string]float64{"gap": gap.Seconds()}}, nil)
}
