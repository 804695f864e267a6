//go:build unix

package rawsock

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// connect returns both ends of a loopback connection. Only the first is wrapped.
func connect(t *testing.T) (net.Conn, *net.TCPConn) {
	t.Helper()
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	peer, err := l.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { peer.Close() })
	wrapped := Wrap(c)
	if wrapped == c {
		t.Fatal("Wrap did not wrap a TCP connection")
	}
	return wrapped, peer
}

// The data exceeds the socket buffers, so writes are partial and both directions have to wait.
func TestLargeEchoSurvivesPartialWrites(t *testing.T) {
	c, peer := connect(t)
	want := make([]byte, 32<<20)
	if _, err := rand.NewChaCha8([32]byte{}).Read(want); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 2)
	go func() {
		_, err := io.CopyN(peer, peer, int64(len(want)))
		done <- errors.Join(err, peer.Close())
	}()
	go func() {
		var err error
		for rest, size := want, 1; len(rest) > 0 && err == nil; size *= 2 {
			var n int
			n, err = c.Write(rest[:min(size, len(rest))])
			rest = rest[n:]
		}
		done <- err
	}()
	got, err := io.ReadAll(c) // ends at io.EOF
	if err := errors.Join(err, <-done, <-done); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("the %d echoed bytes differ from the %d written", len(got), len(want))
	}
}

func TestErrorsMatchPackageNet(t *testing.T) {
	check := func(t *testing.T, op string, err, want error) {
		t.Helper()
		e, ok := errors.AsType[*net.OpError](err)
		timeout := errors.Is(want, os.ErrDeadlineExceeded)
		if !ok || e.Op != op || !errors.Is(err, want) || e.Timeout() != timeout {
			t.Errorf("%s returned %v, want a *net.OpError that wraps %v", op, err, want)
		}
	}
	buf := make([]byte, 1)
	t.Run("deadline", func(t *testing.T) {
		c, _ := connect(t)
		if err := c.SetDeadline(time.Now().Add(20 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		_, err := c.Write(make([]byte, 64<<20)) // the peer does not read
		check(t, "write", err, os.ErrDeadlineExceeded)
		_, err = c.Read(buf)
		check(t, "read", err, os.ErrDeadlineExceeded)
	})
	t.Run("close", func(t *testing.T) {
		c, _ := connect(t)
		done := make(chan error)
		go func() {
			_, err := c.Read(buf)
			done <- err
		}()
		c.Close()
		check(t, "read", <-done, net.ErrClosed)
		_, err := c.Write(buf)
		check(t, "write", err, net.ErrClosed)
	})
	t.Run("reset", func(t *testing.T) {
		c, peer := connect(t)
		if err := errors.Join(peer.SetLinger(0), peer.Close()); err != nil {
			t.Fatal(err)
		}
		_, err := c.Read(buf)
		check(t, "read", err, syscall.ECONNRESET)
		_, err = c.Write(buf)
		check(t, "write", err, syscall.EPIPE)
	})
}
