package clustercmd

import (
	"strings"
	"testing"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api/divergence"
)

func TestTLSLineDescribesProgressOfEnablingTLS(t *testing.T) {
	for want, uses := range map[string][]string{
		"": {"", ""}, "tls       not enabled on b: no certificate yet\n": {"optional", ""},
		"tls       between all members; now restart a without --member-tls-optional\n": {"optional",
			"required"},
		"tls       between all members\n": {"required",
			"required"},
	} {
		if got := tlsLine([]coord.Member{{Name: "a", TLS: uses[0]}, {Name: "b",
			TLS: uses[1]}}); got != want {
			t.Errorf("tlsLine(%q) = %q, want %q", uses, got, want)
		}
	}
}

func TestPreviewLeaveCountsRemainingVoters(t *testing.T) {
	n := uint64(0)
	member := func(name, role string, leader, responds bool) admin.MemberStatus {
		m := admin.MemberStatus{Name: name, Role: role, Leader: leader}
		if responds {
			m.Behind = &n
		}
		return m
	}
	list := []admin.MemberStatus{member("a", "voter", true, true),
		member("b", "voter", false, true), member("c", "voter", false, false),
		member("d", "replica", false, true)}
	for name, want := range map[string]string{
		"a": "a (voter, the leader) would leave; remaining members: b, c, d; voters: 2, quorum: 2, responding: 1",
		"d": "d (replica) would leave; remaining members: a, b, c; voters: 3, quorum: 2, responding: 2",
	} {
		if got := previewLeave(name, list); got != want {
			t.Errorf("previewLeave(%s) = %q, want %q", name, got, want)
		}
	}
	if got := previewLeave("a", list[:1]); got != "a (voter, the leader); no members would remain" {
		t.Errorf("previewLeave(last member) = %q, want a notice that no members remain", got)
	}
}

func TestStatusWithoutLeaderOmitsUpgradeAdviceAndFailureTolerance(t *testing.T) {
	s := &admin.Status{
		Upgrade: &admin.Upgrade{Newest: 2},
		Quorum:  &admin.Quorum{Voters: 3, Available: 3, FailureTolerance: 1},
	}
	if got := levelLine(s) + healthLines(s); strings.Contains(got, "strata upgrade") ||
		strings.Contains(got, "tolerates") {
		t.Errorf("status of a forming cluster = %s, want no upgrade advice or failure tolerance",
			got)
	}
	s.Ready, s.Leader = true, "one"
	if got := levelLine(s) + healthLines(s); !strings.Contains(got, "strata upgrade") ||
		!strings.Contains(got, "tolerates 1 more failure") {
		t.Errorf("status of a ready cluster = %s, want upgrade advice and the failure tolerance",
			got)
	}
}

func TestCleanShutdownIsShownAsStopped(t *testing.T) {
	var b strings.Builder
	err := printMembers(&b, []admin.MemberStatus{{State: "left"}})
	if err != nil || !strings.Contains(b.String(), "stopped") {
		t.Errorf(`printMembers = %q, %v, want the state "stopped"`, b.String(), err)
	}
}

func TestQuorumLineExplainsLagAndQuarantine(t *testing.T) {
	down := admin.UnavailableVoter{Name: "b", Problem: "stopped"}
	quarantined := admin.UnavailableVoter{Name: "c", Problem: "quarantined"}
	quorum := func(v ...admin.UnavailableVoter) *admin.Quorum { return admin.NewQuorum(3, v) }
	for want, s := range map[string]*admin.Status{
		"3 of 3 voters available, but this member is lagging": {
			Leader: "a", ReadOnly: true, Lagging: true, Quorum: quorum()},
		"1 of 3 voters available, plus 1 quarantined but still voting; tolerates 0 more failures": {
			Leader: "a", Quorum: quorum(down, quarantined)},
		"1 of 3 voters available, but this member is still waiting for a leader with a majority": {
			Quorum: quorum(down, quarantined)},
		"2 of 3 voters available, tolerates 0 more failures": {Leader: "a",
			Quorum: quorum(quarantined)},
		"1 of 3 voters available, 2 required": {Quorum: quorum(down, down)},
	} {
		if got := healthLines(s); got != "quorum    "+want+"\n" {
			t.Errorf("healthLines = %q, want %q", got, want)
		}
	}
}

// An instance with the auto role can be ready while its own member is unhealthy.
func TestStatusReportsLagOrQuarantineEvenIfReady(t *testing.T) {
	for want, s := range map[string]*admin.Status{
		"lagging":     {Lagging: true},
		"quarantined": {Checksum: &divergence.Status{State: divergence.Diverged}},
	} {
		s.Ready, s.ReadOnly, s.Leader = true, true, "a"
		if got, healthy := serviceState(s); healthy || !strings.Contains(got, want) {
			t.Errorf("serviceState = %q, %v, want %q, false", got, healthy, want)
		}
	}
}

func TestLongPathDoesNotWidenOtherRows(t *testing.T) {
	long, variants := "/"+strings.Repeat("L", 200), []divergence.Variant{{Members: []string{"a"}}}
	var b strings.Builder
	err := printComparison(&b, &divergence.Report{Paths: []divergence.Path{
		{Path: long, Kind: divergence.Missing, Variants: variants},
		{Path: "/short", Kind: divergence.Missing, Variants: variants},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(b.String()) {
		if len(line) > 100 && !strings.Contains(line, long) {
			t.Errorf("line %q has %d columns, want at most 100", line, len(line))
		}
	}
}

func TestStatusShowsOwnSlowDisk(t *testing.T) {
	slow := []string{"the disk of member a is slow: a recent write took 700ms"}
	for member, want := range map[string]string{"a": "disk      slow\n", "b": "disk      ok\n"} {
		var out strings.Builder
		if err := printStatus(&out, &admin.Status{Member: member, Slow: slow}); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(out.String(), want) {
			t.Errorf("status of %s = %q, want %q", member, out.String(), want)
		}
	}
}
