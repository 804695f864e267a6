package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/strata-coord/strata/bench/floor"
	"github.com/strata-coord/strata/bench/load"
	"github.com/strata-coord/strata/bench/native"
	"github.com/strata-coord/strata/bench/zk"
)

// serveAsDriver implements the internal drive command. The runner starts this program again as a
// driver process, with the encoded workload specs as arguments.
func serveAsDriver(ctx context.Context, name string, args []string) error {
	var specs []load.Spec
	for _, a := range args {
		s, err := load.ParseSpec(a)
		if err != nil {
			return err
		}
		specs = append(specs, s)
	}
	out := load.NewOut(os.Stdout)
	switch name {
	case "zk":
		return zk.Run(ctx, specs[0], out, os.Stdin)
	case "native":
		m, err := native.Start(ctx, specs[0].Dir, specs[0].Members)
		if err != nil {
			return err
		}
		return driveNative(ctx, m, specs, out)
	case "agent":
		m, err := native.Connect(ctx, specs[0].Servers)
		if err != nil {
			return err
		}
		return driveNative(ctx, m, specs, out)
	case "floor":
		for _, s := range specs {
			if err := floor.Run(ctx, s, out); err != nil {
				return err
			}
		}
		return nil
	}
	return fmt.Errorf("unknown driver %q", name)
}

// driveNative runs Go API workloads against m, and then closes it.
func driveNative(ctx context.Context, m *native.Members, specs []load.Spec, out *load.Out) (err error) {
	defer func() { err = errors.Join(err, m.Close()) }()
	for _, s := range specs {
		if err := m.Run(ctx, s, out); err != nil {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if err := out.Result(load.Result{Failed: err.Error()}, nil); err != nil {
				return err
			}
		}
	}
	return nil
}
