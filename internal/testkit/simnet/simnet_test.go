package simnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// pair returns both ends of a connection from host a to host b.
func pair(t *testing.T, n *Net) (client, server net.Conn) {
	t.Helper()
	l, err := n.Host("b").Listen("b:1")
	if err != nil {
		t.Fatal(err)
	}
	client, err = n.Host("a").Dial(t.Context(), "b:1")
	if err != nil {
		t.Fatal(err)
	}
	server, err = l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		server.Close()
		l.Close()
	})
	return client, server
}

func TestStreamKeepsOrderThroughDelay(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		n.SetDelay(10*time.Millisecond, 50*time.Millisecond)
		start := time.Now()
		client, server := pair(t, n)
		if d := time.Since(start); d < 20*time.Millisecond {
			t.Errorf("Dial took %v, want a round trip of at least 20ms", d)
		}
		var want []byte
		for i := range 500 {
			want = append(want, byte(i), byte(i>>8))
		}
		start = time.Now()
		for i := 0; i < len(want); i += 2 {
			if _, err := client.Write(want[i : i+2]); err != nil {
				t.Fatal(err)
			}
		}
		client.Close()
		got, err := io.ReadAll(server)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("received %d bytes, want all %d in order; error %v", len(got), len(want), err)
		}
		if d := time.Since(start); d < 10*time.Millisecond || d > 60*time.Millisecond {
			t.Errorf("the transfer took %v, want 10ms to 60ms", d)
		}
	})
}

func TestPartitionStallsStreamsAndDropsPackets(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		client, server := pair(t, n)
		p, err := n.Host("a").ListenPacket("a:0")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		q, err := n.Host("b").ListenPacket("b:0")
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()

		n.Partition([]string{"a"}, []string{"b"})
		if _, err := client.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := p.WriteTo([]byte("lost"), q.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 10)
		for _, r := range []func() (int, error){
			func() (int, error) { return server.Read(b) },
			func() (int, error) { k, _, err := q.ReadFrom(b); return k, err },
		} {
			server.SetReadDeadline(time.Now().Add(time.Minute))
			q.SetReadDeadline(time.Now().Add(time.Minute))
			if _, err := r(); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("read across a partition = %v, want a timeout", err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := n.Host("a").Dial(ctx, "b:1"); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Dial across a partition = %v, want DeadlineExceeded", err)
		}
		n.Heal()
		server.SetReadDeadline(time.Time{})
		q.SetReadDeadline(time.Time{})
		if k, err := server.Read(b); err != nil || string(b[:k]) != "x" {
			t.Errorf("read after Heal = %q, %v; want x", b[:k], err)
		}
		if _, err := p.WriteTo([]byte("kept"), q.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		if k, from, err := q.ReadFrom(b); err != nil || string(b[:k]) != "kept" ||
			from.String() != p.LocalAddr().String() {
			t.Errorf("packet after Heal = %q from %v, %v; want kept, from the sender", b[:k], from, err)
		}
		// Cut blocks only one direction.
		n.Cut("a", "b")
		if _, err := server.Write([]byte("back")); err != nil {
			t.Fatal(err)
		}
		if k, err := client.Read(b); err != nil || string(b[:k]) != "back" {
			t.Errorf("read in the open direction = %q, %v; want back", b[:k], err)
		}
	})
}

func TestNetworkSimulatesResetsAddressErrorsAndPacketLoss(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		client, server := pair(t, n)
		failed := make(chan error)
		go func() { _, err := server.Read(make([]byte, 1)); failed <- err }()
		synctest.Wait()
		n.Reset("a", "b")
		if err := <-failed; !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read after Reset = %v, want ECONNRESET", err)
		}
		if _, err := client.Write([]byte("x")); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("write after Reset = %v, want ECONNRESET", err)
		}
		if _, err := n.Host("b").Listen("b:1"); !errors.Is(err, syscall.EADDRINUSE) {
			t.Errorf("Listen on a used address = %v, want EADDRINUSE", err)
		}
		if _, err := n.Host("a").Dial(t.Context(), "b:2"); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Errorf("Dial without a listener = %v, want ECONNREFUSED", err)
		}
		p, err := n.Host("a").ListenPacket("a:0")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		n.SetLoss(0.5)
		for range 1000 {
			if _, err := p.WriteTo([]byte("x"), p.LocalAddr()); err != nil {
				t.Fatal(err)
			}
		}
		got := 0
		p.SetReadDeadline(time.Now().Add(time.Second))
		for {
			if _, _, err := p.ReadFrom(make([]byte, 1)); err != nil {
				break
			}
			got++
		}
		if got < 400 || got > 600 {
			t.Errorf("%d of 1000 packets arrived at 50%% loss, want 400 to 600", got)
		}
	})
}

func TestFrozenHostReceivesTrafficOnlyAfterThaw(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		client, server := pair(t, n)
		p, err := n.Host("a").ListenPacket("a:0")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		q, err := n.Host("b").ListenPacket("b:0")
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		n.Freeze("b")
		if _, err := client.Write([]byte("x")); err != nil {
			t.Fatal(err)
		}
		if _, err := p.WriteTo([]byte("p"), q.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 4)
		server.SetReadDeadline(time.Now().Add(time.Second))
		q.SetReadDeadline(time.Now().Add(time.Second))
		if _, err := server.Read(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("stream read on a frozen host = %v, want a timeout", err)
		}
		if _, _, err := q.ReadFrom(b); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("packet read on a frozen host = %v, want a timeout", err)
		}
		n.Thaw("b")
		server.SetReadDeadline(time.Time{})
		q.SetReadDeadline(time.Time{})
		if k, err := server.Read(b); err != nil || string(b[:k]) != "x" {
			t.Errorf("stream read after Thaw = %q, %v; want x", b[:k], err)
		}
		if k, _, err := q.ReadFrom(b); err != nil || string(b[:k]) != "p" {
			t.Errorf("packet read after Thaw = %q, %v; want p", b[:k], err)
		}
	})
}

func TestNetworkSimulatesDelayDuplicationAndPartialPartition(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		n.SetLinkDelay("a", "b", 30*time.Millisecond, 30*time.Millisecond)
		n.SetDuplicate(1)
		p, err := n.Host("a").ListenPacket("a:0")
		if err != nil {
			t.Fatal(err)
		}
		defer p.Close()
		q, err := n.Host("b").ListenPacket("b:0")
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		start := time.Now()
		if _, err := p.WriteTo([]byte("x"), q.LocalAddr()); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if _, _, err := q.ReadFrom(make([]byte, 4)); err != nil {
				t.Fatal(err)
			}
		}
		if d := time.Since(start); d != 30*time.Millisecond {
			t.Errorf("both copies arrived after %v, want 30ms", d)
		}
		n.ClearLinkDelays()
		n.SetDuplicate(0)
		n.Bridge("b", []string{"a", "b"}, []string{"b", "c"})
		for link, want := range map[[2]string]bool{{"a", "b"}: true, {"b", "c"}: true,
			{"c", "b"}: true, {"a", "c"}: false, {"c", "a"}: false} {
			if open, _ := n.open(link[0], link[1]); open != want {
				t.Errorf("link %v is open = %v, want %v", link, open, want)
			}
		}
	})
}
