package simnet

import (
	"errors"
	"io"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestTapDelaysOneDirection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		n.SetTaps(func(string, string) Tap {
			return func(data []byte, reply bool) time.Duration {
				if !reply && data[0] == '1' {
					return time.Second
				}
				return 0
			}
		})
		dialer, listener := pair(t, n)
		start, b := time.Now(), make([]byte, 2)
		dialer.Write([]byte("1"))
		dialer.Write([]byte("2"))
		listener.Write([]byte("12"))
		if _, err := io.ReadFull(dialer, b); err != nil || time.Since(start) != 0 {
			t.Errorf("read of the reply = %v after %v, want no delay", err, time.Since(start))
		}
		_, err := io.ReadFull(listener, b)
		if took := time.Since(start); err != nil || string(b) != "12" || took != time.Second {
			t.Errorf("read of the request = %q, %v after %v, want \"12\" after 1s", b, err, took)
		}
	})
}

func TestSenderCrashDuringInterceptedWriteLosesData(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		n := New(1)
		n.SetTaps(func(dialer, _ string) Tap {
			return func([]byte, bool) time.Duration {
				n.Down(dialer)
				return 0
			}
		})
		dialer, listener := pair(t, n)
		dialer.Write([]byte("1"))
		if k, err := listener.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Read = %d, %v, want ECONNRESET", k, err)
		}
	})
}
