package membership

import (
	"fmt"

	"github.com/strata-coord/strata/tiers/strong"
)

// Unfinished describes the removals and demotions that a leader has committed to, but that the Raft
// configuration does not reflect yet. See Manager.resumeChanges.
func (r *Roster) Unfinished() []string { return unfinishedChanges(r.Seats()) }

func unfinishedChanges(seats []Seat) (lines []string) {
	p := unfinishedPlan(seats)
	if p == nil {
		return nil
	}
	const format = "the %s of member %s is unfinished: the leader completes it once a majority of the remaining voters respond"
	for _, s := range p.leave {
		lines = append(lines, fmt.Sprintf(format, "removal", s.Name))
	}
	for _, s := range p.stay {
		if s.Votes && s.Rank == strong.RankReplica {
			lines = append(lines, fmt.Sprintf(format, "demotion", s.Name))
		}
	}
	return lines
}
