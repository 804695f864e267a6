package main

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// freePort returns a loopback address that was unused at the time of the call.
func freePort(t *testing.T) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func TestEveryWorkloadProducesResult(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	clients := freePort(t)
	args := []string{"-clients", clients, "-peers", freePort(t), "-dir", t.TempDir()}
	go func() { ended <- serve(ctx, args) }()
	defer func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	}()
	for _, kind := range []string{"closed set", "closed get", "closed local", "locks", "watch",
		"populate", "recover", "failover"} {
		var b bytes.Buffer
		spec := Spec{Servers: []string{clients}, Sessions: 3, Depth: 2, Keys: 210, Size: 10,
			Locks: 2, Rounds: 2, Duration: 100 * time.Millisecond, Since: time.Now().UnixNano()}
		spec.Kind, spec.Op, _ = strings.Cut(kind, " ")
		// Confirm the failover's leader failure immediately, without killing a server.
		if err := drive(ctx, spec, &output{enc: json.NewEncoder(&b)},
			strings.NewReader("killed\n")); err != nil {
			t.Fatalf("%s: %v", kind, err)
		}
		var last line
		for dec := json.NewDecoder(&b); dec.More(); {
			last = line{}
			if err := dec.Decode(&last); err != nil {
				t.Fatal(err)
			}
		}
		if last.Result == nil || last.Result.Count == 0 || last.Result.Seconds <= 0 {
			t.Errorf("%s: result = %+v, want completed operations", kind, last.Result)
			continue
		}
		if s := last.Result.Latency; s != "" {
			if h, err := hdrhistogram.Decode([]byte(s)); err != nil || h.TotalCount() == 0 {
				t.Errorf("%s: decode latency: error %v, want a non-empty histogram", kind, err)
			}
		}
	}
	if err := drive(ctx, Spec{Kind: "none"}, &output{enc: json.NewEncoder(&bytes.Buffer{})},
		nil); err == nil {
		t.Error("drive of an unknown workload = nil, want an error")
	}
}
