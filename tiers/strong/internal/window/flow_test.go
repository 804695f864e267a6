package window

import (
	"testing"
	"time"
)

const ms = time.Millisecond

func TestFlowSpacesRequestsBeyondBase(t *testing.T) {
	distant := Flow{Base: 2, RoundTrip: 80 * ms, Disk: 10 * ms}
	for name, test := range map[string]struct {
		flow            Flow
		requests, bytes int
		delay           time.Duration
		full            bool
	}{
		"within the base":     {distant, 1, MaxBytes, 0, false},
		"beyond the base":     {distant, 9, 0, 9 * ms, false},
		"at the size":         {distant, 10, 0, 0, true},
		"at the byte limit":   {distant, 2, MaxBytes, 0, true},
		"on a local network":  {Flow{Base: 2, RoundTrip: ms}, 2, 0, 0, true},
		"serial, slow disk":   {Flow{Base: 3, RoundTrip: ms, Disk: 2 * ms, Serial: true}, 1, 0, 0, true},
		"serial, fast disk":   {Flow{Base: 3, Disk: ms, Serial: true}, 2, 0, 0, false},
		"serial, distant":     {Flow{Base: 3, RoundTrip: 80 * ms, Disk: 10 * ms, Serial: true}, 2, 0, 0, false},
		"on a very long link": {Flow{Base: 2, RoundTrip: time.Minute}, 2 + MaxExtra, 0, 0, true},
	} {
		delay, full := test.flow.Delay(test.requests, test.bytes, ms)
		if delay != test.delay || full != test.full {
			t.Errorf("%s: Delay = %v, %v; want %v, %v", name, delay, full, test.delay, test.full)
		}
	}
}

func TestMinIgnoresSpikesAndFollowsLongerRoute(t *testing.T) {
	var m Min
	now := time.Now()
	for i, step := range []struct{ after, sample, want time.Duration }{
		{0, 5 * ms, 5 * ms},
		{MinLength / 2, 80 * ms, 5 * ms},
		{MinLength, 80 * ms, 5 * ms},
		{MinLength, 90 * ms, 80 * ms},
		{0, ms, ms},
		{time.Minute, 40 * ms, 40 * ms},
	} {
		now = now.Add(step.after)
		m.Observe(step.sample, MinLength, now)
		if got := m.Get(); got != step.want {
			t.Errorf("step %d: Get() = %v, want %v", i, got, step.want)
		}
	}
}
