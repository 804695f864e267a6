package zk

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/internal/jute"
)

// Probe runs the "probe" workload, which measures the writes of one client at the first server.
// Other clients send spec.Rate writes per second, at random times and to all servers.
//
// The client pauses for a random time of up to spec.Pause before each write. Otherwise, each write
// would arrive just after an fsync has finished, and always wait equally long for the next one.
func Probe(ctx context.Context, spec load.Spec, out *load.Out) error {
	if err := prepare(ctx, spec); err != nil {
		return err
	}
	conns, err := open(ctx, spec, 1, 0)
	if err != nil {
		return err
	}
	c := conns[0]
	defer c.Disconnect()
	defer context.AfterFunc(ctx, c.Disconnect)()
	body := value(spec.Size)
	write := func(int, *rand.Rand) (time.Duration, error) {
		time.Sleep(rand.N(spec.Pause + 1))
		op := jute.NodeOp{Op: jute.OpSetData, Path: key(spec.Root, rand.IntN(spec.Keys)),
			Data: body, Version: -1}
		began := time.Now()
		r, err := c.Do(&op, nil)
		if err == nil && r.Code != jute.CodeOK {
			err = fmt.Errorf("set %s: code %d", op.Path, r.Code)
		}
		return time.Since(began), err
	}
	spec.Sessions = 1
	others := traffic{ops: []string{"set"}, rate: spec.Rate, random: true}
	err = withBackground(ctx, spec, others, func() error { return load.RunCallers(spec, out, write) })
	return errors.Join(err, c.Close())
}
