package gate

import (
	"context"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/traffic"
)

var (
	noisy = Client{Address: netip.MustParseAddr("10.0.0.7"), Session: 0x1000010000001,
		Identities: []string{"digest:eve", "x509:CN=web"}, Tag: "report"}
	quiet   = Client{Address: netip.MustParseAddr("10.0.1.1"), Session: 0x1000010000002}
	noisyAt = netip.AddrPortFrom(noisy.Address, 4000)

	get = Request{Op: jute.OpGetData, Path: "/config/app", Bytes: 40}
)

func gateOf(t *testing.T, all ...Limit) *Gate {
	t.Helper()
	g := New()
	if err := g.Set(all); err != nil {
		t.Fatal(err)
	}
	return g
}

// ask sends one request after the other for some time, each of which takes a millisecond, and
// returns how many were answered.
func ask(g *Gate, who Client, r Request, answer int, patience, length time.Duration) (n int) {
	p := NewPass(who)
	for end := time.Now().Add(length); time.Now().Before(end); n++ {
		ticket := p.Ask(g, &r, time.Now(), patience)
		if ticket != nil && !ticket.Try(time.Now()) {
			ticket.Wait(context.Background())
		}
		time.Sleep(time.Millisecond)
		if ticket != nil {
			ticket.Done(time.Now(), answer)
		}
	}
	return n
}

func TestBounds(t *testing.T) {
	const patience = time.Second
	for _, x := range []struct {
		name        string
		limit       Limit
		clients     int
		answer      int
		least, most int // answered in ten seconds
	}{
		{"rate", Limit{Rate: 100}, 1, 0, 990, 1015},
		{"shared", Limit{Rate: 100}, 20, 0, 990, 1040},
		{"bytes", Limit{Bytes: 100_000}, 1, 9_960, 90, 112},
		{"large answers", Limit{Bytes: 1000}, 1, 100_000, 9, 11}, // patience counts
		{"concurrent", Limit{Concurrent: 2}, 5, 0, 19_900, 20_010},
		{"patience", Limit{Rate: 0.01}, 1, 0, 10, 11},
		{"patience of many", Limit{Rate: 0.01}, 10, 0, 100, 111},
		{"two bounds", Limit{Rate: 500, Concurrent: 1}, 3, 0, 4900, 5060},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				x.limit.Client = "10.0.0.0/24"
				g := gateOf(t, x.limit)
				var work sync.WaitGroup
				var mu sync.Mutex
				all := 0
				for range x.clients {
					work.Go(func() {
						n := ask(g, noisy, get, x.answer, patience, 10*time.Second)
						mu.Lock()
						all += n
						mu.Unlock()
					})
				}
				if n := ask(g, quiet, get, 0, patience, time.Second); n != 1000 {
					t.Errorf("another client had %d answers in a second, want 1000", n)
				}
				work.Wait()
				if all < x.least || all > x.most {
					t.Errorf("%d answers, want %d to %d", all, x.least, x.most)
				}
				c := g.Counts(time.Now())[0]
				if c.Held == 0 || c.HeldFor == 0 || !strings.Contains(c.Latest, "10.0.0.7") {
					t.Errorf("%+v", c)
				}
				// Nobody has to wait for what was asked long ago.
				time.Sleep(2 * maxDebt)
				if !NewPass(noisy).Ask(g, &get, time.Now(), patience).Try(time.Now()) {
					t.Error("a request has to wait a minute later")
				}
			})
		})
	}
}

// TestOnePlace: of many who come at the same moment, one gets the only place.
func TestOnePlace(t *testing.T) {
	now := time.Now()
	for _, x := range []struct {
		name string
		goes func(*Gate) bool
	}{
		{"asked", func(g *Gate) bool {
			return NewPass(noisy).Ask(g, &get, now, time.Second).Try(now)
		}},
		{"admitted", func(g *Gate) bool {
			ticket, _ := NewPass(noisy).Admit(g, &get, now)
			return ticket != nil
		}},
	} {
		for range 500 {
			g := gateOf(t, Limit{Tag: "report", Rate: 0.01})
			var went atomic.Int64
			var work sync.WaitGroup
			start := make(chan struct{})
			for range 8 {
				work.Go(func() {
					<-start
					if x.goes(g) {
						went.Add(1)
					}
				})
			}
			close(start)
			work.Wait()
			if n := went.Load(); n != 1 {
				t.Fatalf("%d were %s, and there was one place", n, x.name)
			}
		}
	}
}

// TestGivenUp: who goes while he waits leaves his place to others.
func TestGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := gateOf(t, Limit{Tag: "report", Concurrent: 1})
		ticket := func() *Ticket { return NewPass(noisy).Ask(g, &get, time.Now(), time.Hour) }
		first, second, third := ticket(), ticket(), ticket()
		if !first.Try(time.Now()) || second.Try(time.Now()) {
			t.Fatal("want room for one")
		}
		ctx, cancel := context.WithCancel(t.Context())
		var work sync.WaitGroup
		work.Go(func() { second.Wait(ctx); second.Done(time.Now(), 0) })
		synctest.Wait()
		work.Go(func() { third.Wait(context.Background()) })
		synctest.Wait()
		cancel()
		synctest.Wait()
		first.Done(time.Now(), 0)
		work.Wait()
		if ticket().Try(time.Now()) {
			t.Error("there is room beside the third")
		}
		third.Done(time.Now(), 0)
		if !ticket().Try(time.Now()) {
			t.Error("there is no room when all are gone")
		}
	})
}

func TestWhoIsMeant(t *testing.T) {
	create := Request{Op: jute.OpCreate, Path: "/config"}
	for _, x := range []struct {
		limit       Limit
		reads, made bool // whether noisy's get, or create, is meant
	}{
		{Limit{Client: "10.0.0.7"}, true, true},
		{Limit{Client: "::ffff:10.0.0.7"}, true, true},
		{Limit{Client: "10.0.0.99/24"}, true, true},
		{Limit{Client: "10.0.0.8"}, false, false},
		{Limit{Session: "0x1000010000001"}, true, true},
		{Limit{Session: "1000010000002"}, false, false},
		{Limit{Identity: "x509:CN=web"}, true, true},
		{Limit{Identity: "digest:bob"}, false, false},
		{Limit{Tag: "report"}, true, true},
		{Limit{Tag: "rep"}, false, false},
		{Limit{Path: "/"}, true, true},
		{Limit{Path: "/config"}, true, true},
		{Limit{Path: "/config/app"}, true, false},
		{Limit{Path: "/conf"}, false, false},
		{Limit{Op: "getdata"}, true, false},
		{Limit{Op: "write"}, false, true},
		{Limit{Op: "read", Tag: "report", Path: "/config"}, true, false},
		{Limit{Op: "read", Tag: "other"}, false, false},
		{Limit{Path: "/", Until: time.Unix(1, 0)}, false, false},
	} {
		x.limit.Concurrent = 1
		g := gateOf(t, x.limit)
		asks := func(r *Request) bool {
			return NewPass(noisy).Ask(g, r, time.Now(), time.Second) != nil
		}
		if r, w := asks(&get), asks(&create); r != x.reads || w != x.made {
			t.Errorf("%s: a read is meant: %v, a create: %v", x.limit.Name(), r, w)
		}
	}
}

func TestWhatIsNoLimit(t *testing.T) {
	long := strings.Repeat("x", maxSelectorLength+1)
	for want, l := range map[string]Limit{
		"no selector":              {Rate: 1},
		"no maximum":               {Client: "10.0.0.7"},
		"want an address":          {Client: "example.org", Rate: 1},
		"10.0.0.0/24":              {Client: "10.0.0.0/99", Rate: 1},
		"want a session ID":        {Session: "seven", Rate: 1},
		"SCHEME:ID":                {Identity: "alice", Rate: 1},
		"a path like":              {Path: "config", Rate: 1},
		"getData or create":        {Op: "ping", Rate: 1},
		"too long":                 {Tag: long, Rate: 1},
		"requests per second":      {Tag: "x", Rate: -1},
		"negative":                 {Tag: "x", Rate: 1, Bytes: -1},
		"must not be negative":     {Tag: "x", Sessions: -1},
		"by client, not by path":   {Tag: "x", Path: "/a", Watches: 1},
		"like x509:CN=web":         {Identity: "digest:alice", Sessions: 1},
		"until the session exists": {Tag: "x", Sessions: 1},
	} {
		g := New()
		if err := g.Set([]Limit{l}); err == nil || !strings.Contains(err.Error(), want) || g.Any() {
			t.Errorf("%s: %v", want, err)
		}
	}
	if err := New().Set(make([]Limit, MostLimits+1)); err == nil {
		t.Error("any number of limits is taken")
	}
}

// TestLimitsThatStay keep what they have counted.
func TestLimitsThatStay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one, two := Limit{Tag: "report", Rate: 1}, Limit{Path: "/locks", Rate: 1}
		g := gateOf(t, one)
		ask(g, noisy, get, 0, time.Second, 3*time.Second)
		held := g.Counts(time.Now())[0].Held
		if err := g.Set([]Limit{two, one}); err != nil || held == 0 {
			t.Fatal(err, held)
		}
		if c := g.Counts(time.Now()); len(c) != 2 || c[0].Held != 0 || c[1].Held != held {
			t.Errorf("%+v, want one with %d", c, held)
		}
		if err := g.Set(nil); err != nil || g.Any() || g.Counts(time.Now()) != nil {
			t.Errorf("there are limits after the last was removed: %v", err)
		}
		if NewPass(noisy).Ask(g, &get, time.Now(), time.Second) != nil {
			t.Error("a limit that was removed holds requests back")
		}
	})
}

func TestTrial(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	for _, x := range []struct {
		limit Limit
		held  int64 // of 1000 requests in ten seconds, each of which takes 30 ms and has 1000 bytes
	}{
		{Limit{Rate: 50}, 495}, {Limit{Rate: 200}, 0}, {Limit{Concurrent: 1}, 666},
		{Limit{Concurrent: 3}, 0}, {Limit{Bytes: 20_000}, 797},
	} {
		x.limit.Path = "/config"
		trial, err := New().Trial(x.limit)
		if err != nil {
			t.Fatal(err)
		}
		for i := range 1000 {
			at := noon.Add(time.Duration(i) * 10 * time.Millisecond)
			trial.Add(&traffic.Request{At: at, Took: 30 * time.Millisecond, Op: "getData",
				Path: "/config/app", Client: netip.AddrPortFrom(noisy.Address, 4000), In: 40,
				Out: 960})
			trial.Add(&traffic.Request{At: at, Op: "getData", Path: "/other"})
		}
		trial.Add(&traffic.Request{At: noon.Add(time.Minute), Op: "getData", Path: "/config",
			Client: netip.AddrPortFrom(quiet.Address, 4000)})
		v := trial.Victims()
		if len(v) != 2 || v[0].Client != "10.0.0.7" || v[0].Requests != 1000 || v[1].Held != 0 {
			t.Fatalf("%s: %+v", boundsOf(&x.limit), v)
		}
		if d := v[0].Held - x.held; d < -3 || d > 3 {
			t.Errorf("%s: %d requests are held back, want about %d", boundsOf(&x.limit), v[0].Held,
				x.held)
		}
	}
}

func boundsOf(l *Limit) any { return [3]any{l.Rate, l.Bytes, l.Concurrent} }

func BenchmarkAsk(b *testing.B) {
	g := New()
	if err := g.Set([]Limit{{Client: "10.0.0.7", Rate: 1e9}}); err != nil {
		b.Fatal(err)
	}
	for name, who := range map[string]Client{"limited": noisy, "others": quiet} {
		b.Run(name, func(b *testing.B) {
			p, now := NewPass(who), time.Now()
			for b.Loop() {
				if t := p.Ask(g, &get, now, time.Second); t != nil {
					t.Done(now, 100)
				}
			}
		})
	}
}

// TestBehind: a limit for the address of an agent is for its clients, too, until the agent has
// another one.
func TestBehind(t *testing.T) {
	g, at := gateOf(t, Limit{Client: "10.0.0.7", Rate: 100}), netip.Addr{}
	g.Behind(func() netip.Addr { return at })
	p := NewPass(quiet)
	for _, host := range []string{"10.0.0.7", "10.0.0.8", "10.0.0.7"} {
		if p.Limited(g) {
			t.Errorf("it is limited at %v", at)
		}
		if at = netip.MustParseAddr(host); p.Limited(g) != (host == "10.0.0.7") {
			t.Errorf("at %v, it is the other way round", at)
		}
		at = netip.Addr{}
	}
}

func TestNilGateHasNoLimits(t *testing.T) {
	p, now := NewPass(Client{}), time.Now()
	if p.Limited(nil) || p.Ask(nil, &Request{}, now, time.Second) != nil ||
		p.Ahead(nil, &Request{}, now) != 0 {
		t.Error("a nil Gate limits requests")
	}
}
