package history

import (
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func TestEarlyAndLateExpiryAreDetected(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		run  func(r *Recorder)
		want string
	}{
		"in time": {func(r *Recorder) { <-time.After(11 * time.Second); r.SessionEnded(1) }, ""},
		"early": {func(r *Recorder) {
			<-time.After(9 * time.Second)
			r.SessionEnded(1)
		}, "early expiry"},
		"late": {func(r *Recorder) {
			<-time.After(13 * time.Second)
			r.SessionEnded(1)
		}, "late expiry"},
		"never":        {func(r *Recorder) { <-time.After(13 * time.Second) }, "late expiry"},
		"closed early": {func(r *Recorder) { r.SessionClosed(1); r.SessionEnded(1) }, ""},
		"renewed": {func(r *Recorder) {
			<-time.After(8 * time.Second)
			r.touched(1)
			r.SessionRenewed(1, time.Now())
			<-time.After(8 * time.Second)
		}, ""},
		"early after renewal": {func(r *Recorder) {
			<-time.After(8 * time.Second)
			r.touched(1)
			r.SessionRenewed(1, time.Now())
			<-time.After(8 * time.Second)
			r.SessionEnded(1)
		}, "early expiry"},
	} {
		faketime.Test(t, func(t *testing.T) {
			rec := New()
			rec.SessionOpened(1, 10*time.Second)
			rec.SessionRenewed(1, time.Now())
			test.run(rec)
			var v *Violation
			switch err := rec.Check(Options{ExpiryBound: 2 * time.Second}); {
			case test.want == "" && err != nil:
				t.Errorf("%s: Check() = %v, want nil", name, err)
			case test.want != "" && (!errors.As(err, &v) || v.Check != test.want):
				t.Errorf("%s: Check() = %v, want violation %q", name, err, test.want)
			}
		})
	}
}

func TestSessionOrderViolationsAreDetected(t *testing.T) {
	t.Parallel()
	do := func(c *Client, z tiers.Zxid) {
		c.call(&tiers.Txn{Session: 7}, nil, false).complete(z, nil, tiers.View{}, nil)
	}
	get := func(c *Client, z tiers.Zxid) {
		c.call(nil, &tiers.Query{Path: "/x", Want: tiers.WantNothing, Session: 7}, true).complete(z,
			nil, tiers.View{}, nil)
	}
	for name, test := range map[string]struct {
		run  func(a, b *Client)
		want string
	}{
		"in order": {func(a, b *Client) {
			do(a, 1)
			get(a, 1)
			get(b, 3)
			do(b, 4)
		}, ""},
		"read misses the session's write": {func(a, b *Client) { do(a, 2); get(a, 1) }, "back in time"},
		"older zxid after a failover": {func(a, b *Client) { get(a, 5); get(b, 4) },
			"back in time"},
		"read overtakes a write": {func(a, b *Client) {
			write := a.call(&tiers.Txn{Session: 7}, nil, false)
			get(a, 1)
			write.complete(2, nil, tiers.View{}, nil)
		}, "overtaken write"},
		"writes out of order": {func(a, b *Client) {
			first := a.call(&tiers.Txn{Session: 7}, nil, false)
			second := a.call(&tiers.Txn{Session: 7}, nil, false)
			first.complete(2, nil, tiers.View{}, nil)
			second.complete(1, nil, tiers.View{}, nil)
		}, "session order"},
	} {
		rec := New()
		test.run(rec.Client("a", "m1", nil), rec.Client("a", "m2", nil))
		var v *Violation
		switch err := rec.Check(Options{}); {
		case test.want == "" && err != nil:
			t.Errorf("%s: Check() = %v, want nil", name, err)
		case test.want != "" && (!errors.As(err, &v) || v.Check != test.want):
			t.Errorf("%s: Check() = %v, want violation %q", name, err, test.want)
		}
	}
}
