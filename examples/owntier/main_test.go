//go:build integration || long

package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/strata-coord/strata/tiers/simple"
	"github.com/strata-coord/strata/tiers/tiertest"
)

func TestFileTierConformsToTierContract(t *testing.T) {
	t.Parallel()
	tiertest.Run(t, tiertest.Harness{Base: "/files", New: func(t *testing.T, _ int) *tiertest.Cluster {
		tier, err := simple.New("files", "/files", fileStore(t.TempDir()))
		if err != nil {
			t.Fatal(err)
		}
		return &tiertest.Cluster{Members: []tiertest.Member{{Tier: tier}}}
	}})
}

// serve runs the example until stop is called.
func serve(t *testing.T, dir string) (address string, stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	out, in := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := run(ctx, in, dir, "127.0.0.1:0")
		in.CloseWithError(io.EOF)
		done <- err
	}()
	line := make([]byte, 100)
	n, err := out.Read(line)
	address, ok := strings.CutPrefix(strings.TrimSpace(string(line[:n])), "serving clients at ")
	if err != nil || !ok {
		t.Fatalf("first output = %q, %v; run() = %v, want the client address",
			line[:n], err, <-done)
	}
	return address, func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestFilesSurviveRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, want := range []string{"from Go", "from a client"} {
		address, stop := serve(t, dir)
		conn, _, err := zk.Connect([]string{address}, 10*time.Second, zk.WithLogInfo(false))
		if err != nil {
			t.Fatal(err)
		}
		if data, _, err := conn.Get("/files/hello"); err != nil || string(data) != want {
			t.Errorf("Get(/files/hello) = %q, %v; want %q", data, err, want)
		}
		if _, err := conn.Set("/files/hello", []byte("from a client"), -1); err != nil {
			t.Error(err)
		}
		conn.Close()
		stop()
	}
}
