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
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/traffic"
)

var (
	noisy = Client{Address: netip.MustParseAddr("10.0.0.7"), Session: 0x1000010000001,
		Identities: []string{"digest:eve", "x509:CN=web"}, Tag: "report"}
	quiet   = Client{Address: netip.MustParseAddr("10.0.1.1"), Session: 0x1000010000002}
	noisyAt = netip.AddrPortFrom(noisy.Address, 4000)

	get = Request{Op: jute.OpGetData, Path: "/config/app", Bytes: 40}
)

func gateOf(t *testing.T, all ...traffic.Limit) *Gate {
	t.Helper()
	g := New()
	if err := g.Set(all); err != nil {
		t.Fatal(err)
	}
	return g
}

// sendFor sends sequential requests of one millisecond each for the given duration, and returns how
// many completed.
func sendFor(g *Gate, client Client, r Request, responseSize int, maxWait, length time.Duration) (n int) {
	p := NewPass(client)
	for end := time.Now().Add(length); time.Now().Before(end); n++ {
		ticket := p.Ask(g, &r, time.Now(), maxWait)
		if ticket != nil && !ticket.Try(time.Now()) {
			ticket.Wait(context.Background())
		}
		time.Sleep(time.Millisecond)
		if ticket != nil {
			ticket.Done(time.Now(), responseSize)
		}
	}
	return n
}

func TestLimitsBoundThroughput(t *testing.T) {
	const maxWait = time.Second
	for _, x := range []struct {
		name         string
		limit        traffic.Limit
		clients      int
		responseSize int
		lo, hi       int // requests completed in ten seconds
	}{
		{"rate", traffic.Limit{Rate: 100}, 1, 0, 990, 1015},
		{"shared", traffic.Limit{Rate: 100}, 20, 0, 990, 1040},
		{"bytes", traffic.Limit{Bytes: 100_000}, 1, 9_960, 90, 112},
		{"large responses", traffic.Limit{Bytes: 1000}, 1, 100_000, 9, 11}, // bounded by maxWait
		{"concurrent", traffic.Limit{Concurrent: 2}, 5, 0, 19_900, 20_010},
		{"maximum wait", traffic.Limit{Rate: 0.01}, 1, 0, 10, 11},
		{"maximum wait of many clients", traffic.Limit{Rate: 0.01}, 10, 0, 100, 111},
		{"two bounds", traffic.Limit{Rate: 500, Concurrent: 1}, 3, 0, 4900, 5060},
	} {
		t.Run(x.name, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				x.limit.Client = "10.0.0.0/24"
				g := gateOf(t, x.limit)
				var work sync.WaitGroup
				var mu sync.Mutex
				all := 0
				for range x.clients {
					work.Go(func() {
						n := sendFor(g, noisy, get, x.responseSize, maxWait, 10*time.Second)
						mu.Lock()
						all += n
						mu.Unlock()
					})
				}
				if n := sendFor(g, quiet, get, 0, maxWait, time.Second); n != 1000 {
					t.Errorf("an unlimited client completed %d requests in a second, want 1000", n)
				}
				work.Wait()
				if all < x.lo || all > x.hi {
					t.Errorf("completed requests = %d, want %d to %d", all, x.lo, x.hi)
				}
				c := g.Counts(time.Now())[0]
				if c.Held == 0 || c.HeldFor == 0 || !strings.Contains(c.Latest, "10.0.0.7") {
					t.Errorf("count = %+v, want held requests of 10.0.0.7", c)
				}
				// Earlier requests do not delay a client indefinitely.
				time.Sleep(2 * maxDebt)
				if !NewPass(noisy).Ask(g, &get, time.Now(), maxWait).Try(time.Now()) {
					t.Error("a request was throttled after the limit's debt should have expired")
				}
			})
		})
	}
}

func TestLastRateLimitTokenAdmitsOnlyOneConcurrentRequest(t *testing.T) {
	now := time.Now()
	for _, x := range []struct {
		name  string
		admit func(*Gate) bool
	}{
		{"Ask", func(g *Gate) bool {
			return NewPass(noisy).Ask(g, &get, now, time.Second).Try(now)
		}},
		{"Admit", func(g *Gate) bool {
			ticket, _ := NewPass(noisy).Admit(g, &get, now)
			return ticket != nil
		}},
	} {
		for range 500 {
			g := gateOf(t, traffic.Limit{Tag: "report", Rate: 0.01})
			var admitted atomic.Int64
			var work sync.WaitGroup
			start := make(chan struct{})
			for range 8 {
				work.Go(func() {
					<-start
					if x.admit(g) {
						admitted.Add(1)
					}
				})
			}
			close(start)
			work.Wait()
			if n := admitted.Load(); n != 1 {
				t.Fatalf("%s admitted %d concurrent requests, want 1", x.name, n)
			}
		}
	}
}

func TestCanceledWaiterReleasesItsSlot(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		g := gateOf(t, traffic.Limit{Tag: "report", Concurrent: 1})
		ticket := func() *Ticket { return NewPass(noisy).Ask(g, &get, time.Now(), time.Hour) }
		first, second, third := ticket(), ticket(), ticket()
		if !first.Try(time.Now()) || second.Try(time.Now()) {
			t.Fatal("Try did not admit exactly the first of two requests")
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
			t.Error("Try succeeded while the third request held the only slot")
		}
		third.Done(time.Now(), 0)
		if !ticket().Try(time.Now()) {
			t.Error("Try failed after all requests were done")
		}
	})
}

func TestLimitSelectorsMatchRequests(t *testing.T) {
	create := Request{Op: jute.OpCreate, Path: "/config"}
	for _, x := range []struct {
		limit                     traffic.Limit
		matchesGet, matchesCreate bool
	}{
		{traffic.Limit{Client: "10.0.0.7"}, true, true},
		{traffic.Limit{Client: "::ffff:10.0.0.7"}, true, true},
		{traffic.Limit{Client: "10.0.0.99/24"}, true, true},
		{traffic.Limit{Client: "10.0.0.8"}, false, false},
		{traffic.Limit{Session: "0x1000010000001"}, true, true},
		{traffic.Limit{Session: "1000010000002"}, false, false},
		{traffic.Limit{Identity: "x509:CN=web"}, true, true},
		{traffic.Limit{Identity: "digest:bob"}, false, false},
		{traffic.Limit{Tag: "report"}, true, true},
		{traffic.Limit{Tag: "rep"}, false, false},
		{traffic.Limit{Path: "/"}, true, true},
		{traffic.Limit{Path: "/config"}, true, true},
		{traffic.Limit{Path: "/config/app"}, true, false},
		{traffic.Limit{Path: "/conf"}, false, false},
		{traffic.Limit{Op: "getdata"}, true, false},
		{traffic.Limit{Op: "write"}, false, true},
		{traffic.Limit{Op: "read", Tag: "report", Path: "/config"}, true, false},
		{traffic.Limit{Op: "read", Tag: "other"}, false, false},
		{traffic.Limit{Path: "/", Until: time.Unix(1, 0)}, false, false},
	} {
		x.limit.Concurrent = 1
		g := gateOf(t, x.limit)
		matches := func(r *Request) bool {
			return NewPass(noisy).Ask(g, r, time.Now(), time.Second) != nil
		}
		if r, w := matches(&get), matches(&create); r != x.matchesGet || w != x.matchesCreate {
			t.Errorf("limit %s matches get = %v, create = %v; want %v, %v", x.limit.Name(), r, w,
				x.matchesGet, x.matchesCreate)
		}
	}
}

func TestInvalidLimitsAreRejected(t *testing.T) {
	long := strings.Repeat("x", maxSelectorLength+1)
	for want, l := range map[string]traffic.Limit{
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
		if err := g.Set([]traffic.Limit{l}); err == nil || !strings.Contains(err.Error(), want) || g.Any() {
			t.Errorf("Set(%+v) = %v, want an error containing %q and no limits", l, err, want)
		}
	}
	if err := New().Set(make([]traffic.Limit, MostLimits+1)); err == nil {
		t.Error("Set with too many limits succeeded, want an error")
	}
}

func TestUpdatingLimitsKeepsCountersOfUnchangedLimit(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		one, two := traffic.Limit{Tag: "report", Rate: 1}, traffic.Limit{Path: "/locks", Rate: 1}
		g := gateOf(t, one)
		sendFor(g, noisy, get, 0, time.Second, 3*time.Second)
		held := g.Counts(time.Now())[0].Held
		if err := g.Set([]traffic.Limit{two, one}); err != nil || held == 0 {
			t.Fatalf("Set() = %v with %d held requests, want nil and some held", err, held)
		}
		if c := g.Counts(time.Now()); len(c) != 2 || c[0].Held != 0 || c[1].Held != held {
			t.Errorf("Counts() = %+v, want 0 held for the new limit and %d for the old one", c, held)
		}
		if err := g.Set(nil); err != nil || g.Any() || g.Counts(time.Now()) != nil {
			t.Errorf("Set(nil) = %v, want nil and no limits left", err)
		}
		if NewPass(noisy).Ask(g, &get, time.Now(), time.Second) != nil {
			t.Error("a removed limit still throttles requests")
		}
	})
}

func TestDryRunOfLimitPredictsThrottledRequests(t *testing.T) {
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	for _, x := range []struct {
		limit traffic.Limit
		held  int64 // of 1000 requests in ten seconds, each of which takes 30 ms and has 1000 bytes
	}{
		{traffic.Limit{Rate: 50}, 495}, {traffic.Limit{Rate: 200}, 0}, {traffic.Limit{Concurrent: 1}, 666},
		{traffic.Limit{Concurrent: 3}, 0}, {traffic.Limit{Bytes: 20_000}, 797},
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
			t.Fatalf("limit %v: Victims() = %+v, want 1000 requests of 10.0.0.7, and one unthrottled client", boundsOf(&x.limit), v)
		}
		if d := v[0].Held - x.held; d < -3 || d > 3 {
			t.Errorf("limit %v: throttled requests = %d, want about %d", boundsOf(&x.limit),
				v[0].Held, x.held)
		}
	}
}

func boundsOf(l *traffic.Limit) any { return [3]any{l.Rate, l.Bytes, l.Concurrent} }

func BenchmarkAsk(b *testing.B) {
	g := New()
	if err := g.Set([]traffic.Limit{{Client: "10.0.0.7", Rate: 1e9}}); err != nil {
		b.Fatal(err)
	}
	for name, client := range map[string]Client{"limited": noisy, "others": quiet} {
		b.Run(name, func(b *testing.B) {
			p, now := NewPass(client), time.Now()
			for b.Loop() {
				if t := p.Ask(g, &get, now, time.Second); t != nil {
					t.Done(now, 100)
				}
			}
		})
	}
}

// A limit on an agent's address applies to the agent's clients for as long as it has that address.
func TestAgentAddressLimitAppliesToItsClients(t *testing.T) {
	g, at := gateOf(t, traffic.Limit{Client: "10.0.0.7", Rate: 100}), netip.Addr{}
	g.Behind(func() netip.Addr { return at })
	p := NewPass(quiet)
	for _, host := range []string{"10.0.0.7", "10.0.0.8", "10.0.0.7"} {
		if p.Limited(g) {
			t.Errorf("Limited() = true with agent address %v, want false", at)
		}
		if at = netip.MustParseAddr(host); p.Limited(g) != (host == "10.0.0.7") {
			t.Errorf("Limited() with agent address %v = %t, want the opposite", at, p.Limited(g))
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

func TestCountsToleratesConcurrentRemovalOfLastLimit(t *testing.T) {
	g := gateOf(t, traffic.Limit{Tag: "report", Rate: 1, Until: time.Unix(1, 0)})
	rules, now := g.rules.Load(), time.Now()
	var done atomic.Bool
	var work sync.WaitGroup
	defer work.Wait()
	defer done.Store(true)
	work.Go(func() {
		for !done.Load() { // the stores of Set, without the time between them
			g.rules.Store(nil)
			g.rules.Store(rules)
		}
	})

	for range 1_000_000 {
		if got := g.Counts(now); len(got) != 0 {
			t.Fatalf("Counts() = %+v, want no expired limit", got)
		}
	}
}
