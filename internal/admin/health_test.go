package admin_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/admin"
)

func TestReadyzEvaluatesRequestedCondition(t *testing.T) {
	pass, fail := func() error { return nil }, func() error { return errors.New("failed") }
	for name, c := range map[string]struct {
		cfg  admin.Config
		want [4]int // plain, discovery, reads, quorum
	}{
		"healthy":     {admin.Config{}, [4]int{200, 200, 200, 200}},
		"partitioned": {admin.Config{Quorum: fail}, [4]int{200, 200, 200, 503}},
		"restarted without quorum": {
			admin.Config{Ready: fail, Discovery: pass}, [4]int{503, 200, 200, 503},
		},
		"agent with cache": {admin.Config{Ready: fail, Reads: pass}, [4]int{503, 503, 200, 503}},
		"empty agent":      {admin.Config{Ready: fail, Reads: fail}, [4]int{503, 503, 503, 503}},
	} {
		c.cfg.Status = leaderStatus
		s := serve(t, c.cfg)
		for i, condition := range []string{"", "discovery", "reads", "quorum"} {
			if code, body := get(t, s, "/readyz?for="+condition); code != c.want[i] {
				t.Errorf("%s: for=%s: %d %q, want %d", name, condition, code, body, c.want[i])
			}
		}
	}
}

// statusOf returns s as the handler reports it.
func statusOf(t *testing.T, s admin.Status) (reported admin.Status) {
	t.Helper()
	_, body := get(t, serve(t, admin.Config{Status: func() admin.Status { return s }}), "/v1/status")
	if err := json.Unmarshal([]byte(body), &reported); err != nil {
		t.Fatal(err)
	}
	return reported
}

func TestStatusReportsFailureToleranceAndUnavailableVoters(t *testing.T) {
	for _, c := range []struct {
		voters, down, wiped, tolerance int
		recover                        bool
	}{
		{voters: 1}, {voters: 2}, {voters: 3, tolerance: 1}, {voters: 4, tolerance: 1},
		{voters: 5, down: 1, tolerance: 1}, {voters: 3, down: 2}, {voters: 3, wiped: 1},
		{voters: 2, wiped: 1, recover: true}, {voters: 3, wiped: 2, recover: true},
		{voters: 3, down: 1, wiped: 1, recover: true},
	} {
		var unavailable []admin.UnavailableVoter
		for i := range c.down + c.wiped {
			unavailable = append(unavailable, admin.UnavailableVoter{Wiped: i < c.wiped})
		}
		s := statusOf(t, admin.Status{Quorum: admin.NewQuorum(c.voters, unavailable)})
		text := strings.Join(s.Warnings, "\n")
		if s.Quorum.FailureTolerance != c.tolerance ||
			strings.Count(text, "is unavailable") != len(unavailable) ||
			strings.Contains(text, "strata recover") != c.recover {
			t.Errorf("%+v: got %+v with warnings %q", c, s.Quorum, text)
		}
	}
}

func TestAgentStatusWarnsOfQuorumLossAndCertificateExpiry(t *testing.T) {
	const day = 24 * time.Hour
	s := statusOf(t, admin.Status{
		Member: "one", Role: admin.RoleAgent, Ready: true, ReadOnly: true,
		Certificates: []admin.Certificate{
			{Use: "agent", Expires: time.Now().Add(-day)},
			{Use: "member_ca", Expires: time.Now().Add(29 * day)},
			{Use: "admin", Expires: time.Now().Add(31 * day)},
		},
	})
	want := []string{
		"one has no quorum", "agent certificate expired", "member CA certificate expires",
	}
	if len(s.Warnings) != len(want) {
		t.Fatalf("warnings = %q, want %q", s.Warnings, want)
	}
	for i := range want {
		if !strings.Contains(s.Warnings[i], want[i]) {
			t.Errorf("warning %q lacks %q", s.Warnings[i], want[i])
		}
	}
}

func TestHealthMetricsAreExportedOnlyWhenKnown(t *testing.T) {
	status := leaderStatus()
	status.Quorum = admin.NewQuorum(5, []admin.UnavailableVoter{{Name: "two", Wiped: true}})
	status.Certificates = []admin.Certificate{{Use: "member", Expires: time.Unix(1000, 0)}}
	status.MemoryBudget = &admin.MemoryBudget{Data: 30, Budget: 20, Exempt: true}
	_, known := get(t, serve(t, admin.Config{
		Status: func() admin.Status { return status },
		Disk: func() *admin.Disk { // a full disk
			return &admin.Disk{Reserve: 64, Fsyncs: 3, Histogram: &admin.Histogram{
				Sum: time.Second, Buckets: map[float64]uint64{0.001: 2},
			}}
		},
	}), "/metrics")
	_, unknown := get(t, serve(t, admin.Config{
		Status: leaderStatus, Disk: func() *admin.Disk { return new(admin.Disk) },
	}), "/metrics")
	for series, value := range map[string]int{
		"voters": 5, "voters_available": 4, "voters_wiped": 1, "failure_tolerance": 1,
		`certificate_expiry_timestamp_seconds{use="member"}`: 1000,
		"memory_data_bytes": 30, "memory_budget_bytes": 20, "memory_budget_exempt": 1,
		"disk_free_bytes": 0, "disk_reserve_bytes": 64, "fsync_duration_seconds_count": 3,
		`fsync_duration_seconds_bucket{le="0.001"}`: 2, "fsync_duration_seconds_sum": 1,
	} {
		if !strings.Contains(known, fmt.Sprintf("\nstrata_%s %d\n", series, value)) {
			t.Errorf("strata_%s is not %d", series, value)
		}
		if strings.Contains(unknown, "strata_"+series) {
			t.Errorf("strata_%s is exported while it is unknown", series)
		}
	}
}

func TestNearlyFullMemoryBudgetIsReported(t *testing.T) {
	for budget, want := range map[admin.MemoryBudget]string{
		{Data: 79, Budget: 100}:                   "",
		{Data: 80, Budget: 100, LimitedBy: "two"}: "raise the memory limit of member two",
		{Data: 200, Budget: 100, Exempt: true}:    "not enforced",

		{Data: 9 << 20, Budget: 10 << 20, History: 7 << 20}: "7 MiB of the data are version history",
	} {
		status := leaderStatus()
		status.MemoryBudget = &budget
		_, body := get(t, serve(t, admin.Config{Status: func() admin.Status { return status }}), "/v1/status")
		if strings.Contains(body, "memory budget") != (want != "") || !strings.Contains(body, want) {
			t.Errorf("status with %+v = %s, want the warning %q", budget, body, want)
		}
	}
}

func TestLaggingMemberIsReported(t *testing.T) {
	status := leaderStatus()
	status.ReadOnly, status.Lagging = true, true
	s := serve(t, admin.Config{Status: func() admin.Status { return status }})
	for path, want := range map[string]string{
		"/v1/status": "this member is lagging", "/metrics": "\nstrata_lagging 1\n",
	} {
		if _, body := get(t, s, path); !strings.Contains(body, want) {
			t.Errorf("GET %s = %q, want %q", path, body, want)
		}
	}
}

func TestSuspendedVotersAreExportedAndAdvisedForRemoval(t *testing.T) {
	status := leaderStatus()
	status.Quorum, status.Demoted = admin.NewQuorum(3, nil), []string{"crashed", "stopped", "joining"}
	status.Suspended = []string{"crashed", "stopped"}
	ready := serve(t, admin.Config{Status: func() admin.Status { return status }})
	if _, metrics := get(t, ready, "/metrics"); !strings.Contains(metrics, "\nstrata_voters_suspended 2\n") {
		t.Error("strata_voters_suspended is not 2")
	}
	if _, body := get(t, ready, "/v1/status"); !strings.Contains(body, "strata members remove crashed") {
		t.Errorf("status = %s, want the advice to remove the member", body)
	}

	// A zero would silence the alert, which takes the minimum over all members.
	starting := status
	starting.Ready, starting.Suspended = false, nil
	_, metrics := get(t, serve(t, admin.Config{
		Status: func() admin.Status { return starting },
		Ready:  func() error { return errors.New("starting") },
	}), "/metrics")
	if strings.Contains(metrics, "strata_voters_suspended") {
		t.Error("strata_voters_suspended is exported by a member that is not ready")
	}
}
