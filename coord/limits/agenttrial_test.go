package limits_test

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/coordtest"
	"github.com/strata-coord/strata/coord/limits"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/seeded"
	"github.com/strata-coord/strata/internal/traffic/book"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// A limit matches the session of a read that an agent forwards, so its dry run must too.
func TestDryRunMatchesSessionOfForwardedReads(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		recorder := book.NewRecorder()
		c := seeded.NewCluster(t, 1, coordtest.Configure(func(_ int, cfg *coord.Config) {
			cfg.Traffic = recorder
		}))
		a := c.Agent(c.AddAgent())
		s, err := a.Session(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		commit(t, a.Tier(), 0, createOp("/web", tiers.Persistent))
		f := recorder.Follow(func(r *traffic.Request) bool { return r.Path == "/web" })
		defer f.Close()
		single := tiers.Query{Path: "/web", Want: tiers.WantData, Session: s.ID()}
		parts := tiers.Query{Want: tiers.WantParts, Session: s.ID(),
			Parts: []tiers.Part{{Path: "/web", Want: tiers.WantData}}}
		for range 5 {
			for _, q := range []tiers.Query{single, parts} {
				if _, err := a.Tier().Read(t.Context(), q); err != nil {
					t.Fatal(err)
				}
			}
		}

		session := fmt.Sprintf("%#x", int64(s.ID()))
		trial, err := gate.New().Trial(limits.Limit{Session: session, Op: "read", Rate: 0.01})
		if err != nil {
			t.Fatal(err)
		}
		for len(f.C) > 0 {
			r := <-f.C
			trial.Add(&r)
		}
		if v := trial.Victims(); len(v) != 1 || v[0].Session != session || v[0].Requests != 10 ||
			v[0].Held != 9 {
			t.Errorf("dry run = %+v, want 9 of 10 requests of session %s throttled", v, session)
		}
	})
}
