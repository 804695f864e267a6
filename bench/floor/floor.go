// Package floor measures lower bounds for any coordination service on this machine: a disk flush, a
// round trip between two processes, and hashicorp/raft without a state machine.
package floor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"time"

	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/load"
)

// Run measures one floor and writes its result. spec.Kind selects the floor:
//
//	flush      write spec.Size bytes to a preallocated file and flush them
//	echo       send spec.Size bytes to another process over loopback and read them back
//	raft       commit values from spec.Sessions callers on spec.Members in-process members
//	raft-idle  measure the CPU use of such members without writes
//	map        look up random keys in a Go map of spec.Keys values
//	mirror     act as the other process of echo, with the listener in file descriptor 3
func Run(ctx context.Context, spec load.Spec, out *load.Out) error {
	switch spec.Kind {
	case "flush":
		return flush(spec, out)
	case "echo":
		return echo(ctx, spec, out)
	case "raft":
		return commit(ctx, spec, out)
	case "raft-idle":
		return measureIdle(ctx, spec, out)
	case "map":
		return lookUp(spec, out)
	case "mirror":
		return mirror()
	}
	return fmt.Errorf("unknown workload %q", spec.Kind)
}

func flush(spec load.Spec, out *load.Out) (err error) {
	if err := os.MkdirAll(spec.Dir, 0o755); err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(spec.Dir, "flush"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	const length = 64 << 20
	if _, err := f.Write(make([]byte, length)); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	data, at := make([]byte, spec.Size), int64(0)
	return load.RunCallers(spec, out, func(int, *rand.Rand) (time.Duration, error) {
		began := time.Now()
		_, err := f.WriteAt(data, at)
		if err == nil {
			err = dataSync(f)
		}
		at = (at + int64(len(data))) % (length - int64(len(data)))
		return time.Since(began), err
	})
}

func lookUp(spec load.Spec, out *load.Out) error {
	keys, values := make([]string, spec.Keys), make(map[string][]byte, spec.Keys)
	for i := range keys {
		keys[i] = fmt.Sprintf("/config/bench/%d/%d", i%256, i)
		values[keys[i]] = make([]byte, spec.Size)
	}
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	runtime.GC()
	if err := out.Mark(load.MarkBegin); err != nil {
		return err
	}
	began, n, sum := time.Now(), 0, 0
	for ; time.Since(began) < spec.Duration; n += 1000 {
		for i := range 1000 {
			sum += int(values[keys[(n+i)%len(keys)]][0])
		}
	}
	took := time.Since(began)
	if err := out.Mark(load.MarkEnd); err != nil {
		return err
	}
	return out.Result(load.Result{Count: int64(n), Seconds: took.Seconds(),
		Values: map[string]float64{"ns": float64(took) / float64(n), "sum": float64(sum)}}, nil)
}

func echo(ctx context.Context, spec load.Spec, out *load.Out) error {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return err
	}
	defer listener.Close()
	file, err := listener.File()
	if err != nil {
		return err
	}
	defer file.Close()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	arg, err := load.Spec{Kind: "mirror"}.Arg()
	if err != nil {
		return err
	}
	cmd := exec.Command(self, "drive", "floor", arg)
	cmd.ExtraFiles = []*os.File{file}
	server, err := child.Start(ctx, cmd)
	if err != nil {
		return err
	}
	defer server.Kill()
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		return err
	}
	data := make([]byte, spec.Size)
	measured := load.RunCallers(spec, out, func(int, *rand.Rand) (time.Duration, error) {
		began := time.Now()
		_, err := conn.Write(data)
		if err == nil {
			_, err = io.ReadFull(conn, data)
		}
		return time.Since(began), err
	})
	return errors.Join(measured, conn.Close(), server.Close())
}

// mirror accepts one connection and echoes its data until the connection is closed.
func mirror() error {
	listener, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	defer listener.Close()
	conn, err := listener.Accept()
	if err != nil {
		return err
	}
	defer conn.Close()
	data := make([]byte, 4096)
	for {
		n, err := conn.Read(data)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			_, err = conn.Write(data[:n])
		}
		if err != nil {
			return err
		}
	}
}
