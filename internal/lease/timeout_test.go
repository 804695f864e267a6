package lease

import (
	"testing"
	"time"
)

// The client reconnects with 20 s and then with 40 s, while the log still has 10 s.
func TestLeaseUsesTimeoutThatLogIsKnownToHave(t *testing.T) {
	now := time.Unix(1e9, 0)
	var h Host
	h.Register(10*time.Second, true, true)
	reconnect := func(from time.Duration) {
		h.ChangeTimeout(from)
		h.Attach(now, 5)
		h.Verify(Replica{CaughtUp: true, Zxid: 5, Owns: true})
	}
	for _, x := range []struct {
		step          string
		do            func()
		granted, want time.Duration // in seconds
	}{
		{"first reconnect", func() { reconnect(10 * time.Second) }, 20, 10},
		{"second reconnect", func() { reconnect(20 * time.Second) }, 40, 10},
		{"commit of the first", func() { h.Register(20*time.Second, true, false) }, 40, 20},
		{"commit of the second", func() { h.Register(40*time.Second, true, true) }, 40, 40},
		{"reconnect with a shorter timeout", func() { reconnect(40 * time.Second) }, 5, 5},
	} {
		x.do()
		if got := h.Deadline(1, now, x.granted*time.Second, nil).Sub(now); got != x.want*time.Second {
			t.Errorf("lease after the %s = %v, want %v", x.step, got, x.want*time.Second)
		}
	}
}

// After a registration, the replica has every znode that the client has created elsewhere.
func TestOnlyCurrentRegistrationSettlesOwnership(t *testing.T) {
	for current, want := range map[bool]time.Time{true: {}, false: Unknown()} {
		var h Host
		h.Attach(time.Unix(1e9, 0), 5)
		h.Register(time.Second, false, current)
		if got := h.Deadline(1, time.Time{}, time.Second, nil); !got.Equal(want) {
			t.Errorf("Deadline() after Register(current: %t) = %v, want %v", current, got, want)
		}
	}
}

func TestSafetyMarginsScaleWithTimeout(t *testing.T) {
	const ms = time.Millisecond
	for timeout, want := range map[time.Duration][2]time.Duration{
		500 * ms: {100 * ms, 250 * ms}, 4000 * ms: {400 * ms, 2000 * ms}, 40000 * ms: {4000 * ms, 5000 * ms},
	} {
		if got := [2]time.Duration{Margin(timeout), HandoverTimeout(timeout)}; got != want {
			t.Errorf("Margin and HandoverTimeout of %v = %v, want %v", timeout, got, want)
		}
	}
}
