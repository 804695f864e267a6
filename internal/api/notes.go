package api

import (
	"fmt"
	"strings"
)

// The functions in this file word the conditions that both "strata status" and the console report
// outside the list of warnings. The server puts them in the status for the console. The CLI calls
// them itself, to fit them into its own layout.

// MigrationNote describes an unfinished migration from ZooKeeper.
func MigrationNote(phase string) string {
	return phase + `: ZooKeeper's guessable session passwords are accepted until "strata migrate finalize" completes`
}

// BacklogNote describes the writes that backpressure delays.
func BacklogNote(writes int) string {
	return fmt.Sprintf(`%d writes are queued because the cluster is overloaded: run "strata top" to find the busiest clients`, writes)
}

// KeptNote describes the ephemeral znodes that are retained for an unreachable member.
func KeptNote(znodes int, member, since string) string {
	return fmt.Sprintf("%d ephemeral znodes of %s, unreachable since %s: their sessions cannot expire without a quorum",
		znodes, member, since)
}

// TLSRollout records which members require TLS from their peers. The zero value has no members.
type TLSRollout struct {
	members           int
	without, optional []string
}

// Add records a member's TLS mode: "required", "optional", or "" for none.
func (r *TLSRollout) Add(member, mode string) {
	r.members++
	switch mode {
	case "":
		r.without = append(r.without, member)
	case "optional":
		r.optional = append(r.optional, member)
	}
}

// Note describes the use of TLS, and reports whether the rollout has begun but is unfinished. The
// text is empty if no member uses TLS.
func (r *TLSRollout) Note() (text string, unfinished bool) {
	switch {
	case len(r.without) == r.members:
		return "", false
	case len(r.without) > 0:
		return "not enabled on " + strings.Join(r.without, ", ") + ": no certificate yet", true
	case len(r.optional) > 0:
		return "between all members; now restart " + strings.Join(r.optional, ", ") +
			" without --member-tls-optional", true
	}
	return "between all members", false
}
