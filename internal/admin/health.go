package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/certs"
)

// Quorum is the availability of the voters, as seen from one member. Fields may be added.
type Quorum struct {
	Voters    int `json:"voters"`    // number of voters in the Raft configuration
	Available int `json:"available"` // voters that can vote and lead
	// FailureTolerance is the number of additional voters that can fail without losing the quorum.
	// It is also 0 if the quorum is already lost.
	FailureTolerance int                `json:"failure_tolerance"`
	Unavailable      []UnavailableVoter `json:"unavailable,omitempty"`
}

// UnavailableVoter is a voter that does not count toward Quorum.Available.
type UnavailableVoter struct {
	Name    string `json:"name"`
	Problem string `json:"problem"`
	// Wiped is true if the member is running but cannot vote, because its data directory is empty.
	Wiped bool `json:"wiped,omitempty"`
}

// Quarantined reports whether the voter is quarantined. Such a voter still votes, but cannot lead,
// so it does not add to the failure tolerance.
func (v UnavailableVoter) Quarantined() bool { return v.Problem == "quarantined" }

// NewQuorum returns the Quorum of a cluster that has the given total number of voters.
func NewQuorum(voters int, unavailable []UnavailableVoter) *Quorum {
	q := &Quorum{Voters: voters, Available: voters - len(unavailable), Unavailable: unavailable}
	q.FailureTolerance = max(0, q.Available-q.Required())
	return q
}

// Required returns the number of voters that form a quorum.
func (q *Quorum) Required() int { return q.Voters/2 + 1 }

// Voting returns the number of voters that are available or quarantined.
func (q *Quorum) Voting() int {
	n := q.Available
	for _, v := range q.Unavailable {
		if v.Quarantined() {
			n++
		}
	}
	return n
}

func (q *Quorum) wiped() (n int) {
	for _, v := range q.Unavailable {
		if v.Wiped {
			n++
		}
	}
	return n
}

func (q *Quorum) warnings() (lines []string) {
	switch {
	case q.Voters-q.wiped() < q.Required():
		lines = append(lines, fmt.Sprintf("no quorum: %d of %d voters have lost their data and "+
			`cannot vote; restore their data directories, or run "strata recover" on a member `+
			"that still has its data", q.wiped(), q.Voters))
	case q.Voting() < q.Required() && q.wiped() > 0:
		lines = append(lines, "no quorum: members with an empty data directory cannot vote; bring back the other voters, "+
			`or run "strata recover" if their data is lost too`)
	}
	for _, v := range q.Unavailable {
		lines = append(lines, fmt.Sprintf("voter %s is unavailable: %s", v.Name, v.Problem))
	}
	return lines
}

// Certificate is a TLS certificate that the process has loaded. Fields may be added.
type Certificate struct {
	// Use names the certificate's purpose, and is unique within a Status. It is "member", "agent",
	// "client" or "admin" for the process's own certificates, and "member_ca", "client_ca" or
	// "admin_ca" for the CAs that it trusts.
	Use     string    `json:"use"`
	Expires time.Time `json:"expires"`
}

// warning returns a warning message if the certificate has expired or expires soon, and otherwise
// "".
func (c Certificate) warning(now time.Time) string {
	if c.Expires.Sub(now) >= certs.ExpiryNotice {
		return ""
	}
	return fmt.Sprintf("the %s certificate %s: renew it", strings.Replace(c.Use, "_ca", " CA", 1),
		expiryText(c.Expires, now))
}

// expiryText returns "expires at TIME" or "expired at TIME".
func expiryText(expires, now time.Time) string {
	verb := "expires"
	if now.After(expires) {
		verb = "expired"
	}
	return verb + " at " + expires.UTC().Format(time.RFC3339)
}

// warnings derives Status.Warnings from the other fields.
func (s *Status) warnings(now time.Time) (lines []string) {
	if s.Checksum != nil {
		lines = checksumWarnings(s.Checksum)
	}
	if s.Lagging {
		lines = append(lines,
			"this member is lagging and is read-only until it catches up: check its disk and its link to the leader")
	}
	lines = append(lines, s.Slow...)
	lines = append(lines, overloadWarnings(s.Throttled)...)
	if s.Quorum != nil {
		lines = append(lines, s.Quorum.warnings()...)
	}
	lines = append(lines, s.stopWarnings()...)
	lines = append(lines, s.Unfinished...)
	for _, r := range s.FailingRegistrations {
		lines = append(lines, fmt.Sprintf("instance %q of %q is failing: %q", r.ID, r.Service, r.Reason))
	}
	if s.Role == RoleAgent && s.Ready && s.ReadOnly {
		lines = append(lines,
			fmt.Sprintf("member %s has no quorum: requests to strong paths fail, and so do configuration writes", s.Member))
	}
	lines = append(lines, s.MemoryBudget.warnings()...)
	lines = append(lines, refusalWarnings(s.Refusals, now)...)
	for _, c := range s.Certificates {
		if text := c.warning(now); text != "" {
			lines = append(lines, text)
		}
	}
	for i := range s.ExpiringCertificates {
		lines = append(lines, s.ExpiringCertificates[i].warnings(now)...)
	}
	return lines
}

// notes derives Status.Notes from the other fields.
func (s *Status) notes() (lines []string) {
	if s.Migration != "" {
		lines = append(lines, "the migration is "+api.MigrationNote(s.Migration))
	}
	if s.Writes.Waiting > 0 {
		lines = append(lines, api.BacklogNote(s.Writes.Waiting))
	}
	var rollout api.TLSRollout
	for _, m := range s.Members {
		rollout.Add(m.Name, m.TLS)
	}
	if text, unfinished := rollout.Note(); unfinished {
		lines = append(lines, "TLS: "+text)
	}
	for _, k := range s.EventualKept {
		lines = append(lines,
			"keeping "+api.KeptNote(k.Znodes, k.Member, k.Since.UTC().Format(time.RFC3339)))
	}
	return lines
}
