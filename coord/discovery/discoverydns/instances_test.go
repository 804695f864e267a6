package discoverydns_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/discovery/discoverydns"
	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// expect checks the response for a name in the default domain.
func expect(t *testing.T, s *discoverydns.Server, name string, qtype uint16, want string) {
	t.Helper()
	if got := formatResponse(query(t, s, question(name+".services.strata.", qtype))); got != want {
		t.Errorf("%s %s: got %q, want %q", name, dns.TypeToString[qtype], got, want)
	}
}

// srvWeights returns the weights of a name's SRV records by port.
func srvWeights(t *testing.T, s *discoverydns.Server, name string) map[int]float64 {
	t.Helper()
	m, _ := overTCP.exchange(t, s, name, dns.TypeSRV)
	weights := make(map[int]float64)
	for _, rr := range m.Answer {
		weights[int(rr.(*dns.SRV).Port)] = float64(rr.(*dns.SRV).Weight)
	}
	return weights
}

func TestResponsesListSameInstancesAsClientSidePick(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		x, services := openCatalog(t)
		s, err := discoverydns.New(discoverydns.Config{Services: services})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		data := func(n int, state string) string {
			return fmt.Sprintf(`{"addr":"10.0.0.%d:80","ports":{"admin":81},"state":%q}`, n, state)
		}
		x.put("api", "", "api/1", data(1, "passing"), "api/2", data(2, "passing"))
		watcher, err := services.Service(t.Context(), "api")
		if err != nil {
			t.Fatal(err)
		}
		for step, change := range []func(){
			func() {},
			func() { x.set("api/1", data(1, "draining")) },
			func() { x.set("api/2", data(2, "critical")) },
			func() { x.set("api/2", data(2, "draining")) },
			func() { x.set("api/1", data(1, "passing")) },
			func() { x.remove("api/1"); x.remove("api/2") },
		} {
			change()
			<-time.After(time.Second)
			picked := make(map[string]bool)
			for range 10 {
				if i, err := watcher.Set().Pick(); err == nil {
					picked["A "+strings.TrimSuffix(i.Addr, ":80")] = true
				}
			}
			expect(t, s, "api", dns.TypeA, strings.Join(slices.Sorted(maps.Keys(picked)), "; "))
			for _, name := range []string{"api", "_admin._tcp.api", "_api._udp.b.zone"} {
				m, _ := transport{"udp", "", 1232, 1232}.exchange(t, s, name, dns.TypeSRV)
				if m.Rcode != dns.RcodeSuccess || len(m.Answer) != len(picked) ||
					checkAuthority(m) != "" {
					t.Errorf("step %d: Pick returns %v, but the response is\n%v", step, picked, m)
				}
				stale := strings.Contains(m.IsEdns0().String(), "Stale Answer")
				if rule := watcher.Set().Rule(); stale != (rule != discovery.Live) {
					t.Errorf("step %d: the rule is %v, but the response is\n%v", step, rule, m)
				}
			}
		}
	})
}

func TestSRVWeightsKeepRatios(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		for n, weights := range [][]float64{
			{1, 1}, {1, 0.1}, {1, 0.01}, {1, 1, 0.01}, {2, 1, 0.01}, {3, 1}, {100, 1}, {255, 1},
			{1000, 500, 10}, {0.002, 0.001}, {5, 3, 2, 0.7}, {1, 0.001}, {1000, 0.001},
		} {
			name := fmt.Sprint("s", n)
			x.put(name, "")
			for i, w := range weights {
				x.put(fmt.Sprintf("%s/%d", name, i),
					fmt.Sprintf(`{"addr":"10.0.0.1:%d","meta":{"weight":"%v"}}`, i+1, w))
			}
			got := srvWeights(t, s, name)
			for i, w := range weights {
				want := w / weights[0]
				plain := got[i+1] / got[1]
				haproxy := math.Ceil(got[i+1]/256) / math.Ceil(got[1]/256)
				if math.Abs(plain/max(want, 1.0/65280)-1) > 0.01 ||
					math.Abs(haproxy/max(want, 1.0/255)-1) > 0.01 {
					t.Errorf("weights %v: ratio %v is %v in SRV and %v in HAProxy",
						weights, want, plain, haproxy)
				}
			}
		}
		x.put("same", "", "same/1", `{"addr":"10.0.0.1:1"}`, "same/2", `{"addr":"10.0.0.1:1"}`,
			"same/3", `{"addr":"10.0.0.1:2"}`)
		expect(t, s, "same", dns.TypeSRV,
			"A 10.0.0.1; SRV 0 32512 2 10-0-0-1.same.services.strata.; SRV 0 65024 1 10-0-0-1.same.services.strata.")
	})
}

func TestFirstAddressFollowsWeights(t *testing.T) {
	withServer(t, discoverydns.Config{}, func(t *testing.T, x tree, s *discoverydns.Server) {
		x.put("api", "", "api/10.0.0.1:1", "", "api/10.0.0.2:1", "",
			"api/3", `{"addr":"10.0.0.3:1","meta":{"weight":"0.1"}}`)
		first := make(map[string]float64)
		for range 2100 {
			m := query(t, s, question("api.services.strata.", dns.TypeA))
			if len(m.Answer) != 3 {
				t.Fatalf("incomplete response:\n%v", m)
			}
			first[dns.Field(m.Answer[0], 1)]++
		}
		if math.Abs(first["10.0.0.1"]-1000) > 20 || math.Abs(first["10.0.0.3"]-100) > 20 {
			t.Errorf("first records: %v, want 1000, 1000 and 100", first)
		}
	})
}

func TestSRVWeightsSendTrafficToOtherZonesIfLocalZoneIsSmall(t *testing.T) {
	withServer(t, discoverydns.Config{Zone: "a"}, func(t *testing.T, x tree, s *discoverydns.Server) {
		x.put("api", "", "api/1", `{"addr":"10.0.0.1:1","meta":{"zone":"a"}}`)
		for n := 2; n <= 6; n++ {
			x.put(fmt.Sprintf("api/%d", n),
				fmt.Sprintf(`{"addr":"10.0.0.%[1]d:%[1]d","meta":{"zone":"b"}}`, n))
		}
		// Pick keeps half of the calls in zone a, and sends a tenth to each of the other instances.
		for range 20 {
			if w := srvWeights(t, s, "api"); len(w) != 6 || w[1] != 5*w[2] {
				t.Fatalf("weights by port in zone a = %v, want 6, the local one five times the others",
					w)
			}
		}
		if w := srvWeights(t, s, "api.b.zone"); len(w) != 5 || w[1] != 0 {
			t.Errorf("weights by port in zone b = %v, want the 5 local instances", w)
		}
	})
}

func TestNamesMatchCaseInsensitivelyUnlessAmbiguous(t *testing.T) {
	var log bytes.Buffer
	cfg := discoverydns.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}
	withServer(t, cfg, func(t *testing.T, x tree, s *discoverydns.Server) {
		expectAll := func(want string) {
			t.Helper()
			synctest.Wait()
			for _, name := range []string{"api", "Api", "API", "aPi"} {
				expect(t, s, name, dns.TypeA, want)
			}
		}
		x.put("Api", "", "Api/10.0.0.1:1", "")
		expectAll("A 10.0.0.1")
		x.put("API", "", "API/10.0.0.2:1", "")
		expectAll("SERVFAIL")
		if n := strings.Count(log.String(), "[API Api]"); n != 1 {
			t.Errorf("the conflict was logged %d times, want once:\n%s", n, &log)
		}
		x.put("api", "", "api/10.0.0.3:1", "")
		expectAll("A 10.0.0.3")
		expect(t, s, "10-0-0-2.API", dns.TypeA, "NXDOMAIN")

		x.put("web", "",
			"web/1", `{"addr":"10.0.0.1:1","ports":{"rpc":2,"RPC":3,"Ui":4},"meta":{"zone":"a"}}`,
			"web/2", `{"addr":"10.0.0.2:1","ports":{"UI":5},"meta":{"zone":"A"}}`)
		expect(t, s, "_RPC._tcp.web", dns.TypeSRV,
			"A 10.0.0.1; SRV 0 65280 2 10-0-0-1.web.services.strata.")
		expect(t, s, "_ui._tcp.web", dns.TypeSRV, "SERVFAIL")
		expect(t, s, "web.A.zone", dns.TypeA, "A 10.0.0.1")
	})
}
