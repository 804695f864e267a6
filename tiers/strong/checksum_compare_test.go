package strong

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/wire"
	"github.com/strata-coord/strata/tiers"
)

func compareAt(t *testing.T, m *member, maxPaths int) *Comparison {
	t.Helper()
	report, err := m.tier.Compare(t.Context(), maxPaths)
	if err != nil {
		t.Fatal(err)
	}
	return report
}

func TestCompareFindsNoDifferenceUnderWrites(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		defer startWriter(t, leader)()
		for i := range 3 * maxComparisons {
			<-time.After(33 * time.Millisecond)
			report := compareAt(t, c.members[i%3], 10)
			if report.Differs() || slices.ContainsFunc(report.Members,
				func(m divergence.Member) bool { return !m.Majority }) {
				t.Fatalf("report = %+v, want all members equal", report)
			}
		}
	})
}

func TestCompareListsPathsOfQuarantinedMember(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, leader *member) {
		m := c.others(leader)[0]
		leader.do(t, 0, create("/data", "1", 0), create("/acl", "", 0), create("/deleted", "", 0))
		c.diverge([]*member{m}, set("/data", "22"), create("/extra", "", 0),
			tiers.Op{Kind: tiers.OpDelete, Path: "/deleted", Version: tiers.AnyVersion},
			tiers.Op{Kind: tiers.OpSetACL, Path: "/acl", Version: tiers.AnyVersion,
				ACL: []tiers.ACL{{Perms: tiers.PermRead, Who: tiers.OpenACL[0].Who}}})
		c.expectStates(divergence.Diverged, m)
		defer startWriter(t, leader)() // its znodes differ too, because the zxids do
		<-time.After(time.Second)
		for _, at := range c.members {
			report := compareAt(t, at, 5)
			var got []string
			for _, p := range report.Paths {
				got = append(got, p.Kind+" "+p.Path)
			}
			want := []string{"missing /deleted", "missing /extra", "data /data", "acl /acl", "stat /"}
			if !slices.Equal(got, want) || report.TotalPaths < 50 ||
				!slices.Equal(report.Other, []string{"metadata"}) {
				t.Fatalf("report at %s = %+v, want paths %v of at least 50, and metadata", at.name,
					report, want)
			}
			for _, v := range report.Paths[1].Variants {
				if v.Exists != slices.Equal(v.Members, []string{m.name}) {
					t.Errorf("variant of /extra = %+v, want it to exist only on %s", v, m.name)
				}
			}
			for _, x := range report.Members {
				if x.Quarantined != (x.Name == m.name) || x.Majority == x.Quarantined {
					t.Errorf("member = %+v, want only %s quarantined and in the minority", x, m.name)
				}
			}
		}
	})
}

func TestCompareReportsFailingAndUnreachableMembers(t *testing.T) {
	runChecksumCluster(t, 3, func(t *testing.T, c *cluster, _ *member) {
		failing := c.members[1].tier
		methods := failing.methods()
		methods[methodListing] = peernet.Method{
			Handle: ackHandler(func([]byte) error { return errors.New("injected failure") }),
		}
		if err := failing.server.Close(); err != nil {
			t.Fatal(err)
		}
		failing.server = peernet.Serve(failing.cfg.Port.Listener(peernet.Strong), methods, failing.log)
		<-time.After(time.Second) // that has closed its connections, which the others must replace
		c.stop(c.members[2])
		report := compareAt(t, c.members[0], 1)
		for i, want := range []string{"", "injected failure", "unreachable"} {
			if got := report.Members[i]; !strings.Contains(got.Error, want) ||
				(got.Checksum == "") == (want == "") {
				t.Errorf("member = %+v, want error %q", got, want)
			}
		}
		if _, err := c.members[0].tier.Compare(t.Context(), 0); !errors.Is(err, tiers.ErrBadArguments) {
			t.Errorf("Compare with a limit of 0 = %v, want ErrBadArguments", err)
		}
	})
}

func TestAbandonedComparisonsAreLimitedAndExpire(t *testing.T) {
	runChecksumCluster(t, 1, func(t *testing.T, _ *cluster, m *member) {
		for i := range maxComparisons + 1 {
			if _, err := m.tier.listings.begin(t.Context(),
				fmt.Sprint(i)); (err != nil) != (i == maxComparisons) {
				t.Errorf("opening comparison %d = %v, want an error only above the limit", i, err)
			}
		}
		<-time.After(comparisonTimeout + time.Second)
		if got := compareAt(t, m, 1).Members[0]; got.Error != "" {
			t.Errorf("member = %+v after the comparisons expired, want no error", got)
		}
	})
}

func FuzzListingRequest(f *testing.F) {
	for step := range stepClose + 1 {
		body, _ := wire.Marshal(&listingRequest{Version: tree.ChecksumVersion, Step: step, Index: 1,
			Bucket: -1})
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		e := &engine{cfg: Config{Patience: time.Millisecond}, diverged: func() error { return nil }}
		ls := &listings{engine: e, tree: tree.New(), applied: new(watermark),
			open: make(map[string]*openListing)}
		defer ls.close()
		ls.tree.Checkpoint(1)
		ls.applied.advance(1)
		if _, err := ls.begin(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		if _, err := ls.serve(t.Context(),
			&listingRequest{Version: tree.ChecksumVersion, Step: stepList, Index: 1}); err != nil {
			t.Fatal(err)
		}
		_, _ = ls.handle(t.Context(), body) // must not panic
		_ = wire.Unmarshal(body, new(listingReply))
		_ = wire.Unmarshal(body, new(checksumRequest))
		_ = wire.Unmarshal(body, new(checksumReply))
	})
}
