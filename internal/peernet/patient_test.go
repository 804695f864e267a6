package peernet_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/simnet"
)

// narrow takes so many bytes a second, and fails a write whose deadline has passed, as TCP does.
type narrow struct {
	net.Conn
	rate     int
	deadline time.Time
}

func (n *narrow) SetWriteDeadline(t time.Time) error { n.deadline = t; return nil }
func (n *narrow) SetDeadline(t time.Time) error {
	n.deadline = t
	return n.Conn.SetReadDeadline(t)
}

func (n *narrow) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * time.Second / time.Duration(n.rate))
	if !n.deadline.IsZero() && time.Now().After(n.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return n.Conn.Write(b)
}

// Deadlines of a second let through what makes progress, and end what does not.
func TestPatient(t *testing.T) {
	for _, x := range []struct {
		what   string
		rate   int           // of the way
		answer time.Duration // after the request has come
		ok     bool
	}{
		{"a slow way", 1 << 20, 0, true},
		{"a slow answer", 1 << 30, 10 * time.Second, true},
		{"hardly any way", 100 << 10, 0, false},
		{"no answer", 1 << 30, time.Hour, false},
	} {
		t.Run(x.what, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := simnet.New(1).Host("10.0.0.1")
				l, err := host.Listen("10.0.0.1:1")
				if err != nil {
					t.Fatal(err)
				}
				defer l.Close()
				const size = 16 << 20
				ended := make(chan struct{})
				defer close(ended)
				go func() {
					c, err := l.Accept()
					if err != nil {
						return
					}
					defer c.Close()
					if _, err := io.CopyN(io.Discard, c, size); err == nil {
						select {
						case <-time.After(x.answer):
						case <-ended:
						}
						c.Write([]byte{1}) // the test sees whether it comes
					}
				}()
				raw, err := host.Dial(t.Context(), "10.0.0.1:1")
				if err != nil {
					t.Fatal(err)
				}
				defer raw.Close()
				c := peernet.Patient(&narrow{Conn: raw, rate: x.rate}, time.Second)
				if err := c.SetDeadline(time.Now().Add(time.Second)); err != nil {
					t.Fatal(err)
				}
				_, err = c.Write(make([]byte, size))
				if err == nil {
					_, err = c.Read(make([]byte, 1))
				}
				if x.ok != (err == nil) || err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Error(err)
				}
			})
		})
	}
}
