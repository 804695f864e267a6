package availability

import (
	"fmt"
	"slices"
	"strings"
)

const deployLegend = `
## Rolling deploy

Each line is one service, whose instances and callers use the named library with its default settings.
[Benchmarks](../docs/benchmarks.md#rolling-deploy) describes the schedule.

- **Failed lookups** are requests for the list of instances that failed, took over %.0f s, or were due while the previous one
  was in flight. They cover the fault and the following %.0f s. Reads of a caller's own cache cannot fail, and do not count.
- **Healthy missing** counts running instances that a caller's cache or lookups listed, and then omitted for at least %.1f s.
- **New unlisted** counts instances that started during the fault, and that a caller's cache lacked at its end.
- **Dead listed** counts instances that stopped during the fault, and that a caller's cache still had at its end.
- **Lost sessions** counts the clients whose library reported a lost session, separately for the candidates in an election.
- **Complete** is the time from the end of the fault until the last listing that lacked a running instance.
  **Converged** also waits until no listing has a stopped instance, for up to %.0f s.

Strata loses a row if a library does worse than with ZooKeeper, at the members or through the agent. The margins for shares
and times are those above.

`

const deployHeader = "| Row | System | Clients | Failed lookups | Healthy missing | New unlisted | Dead listed | Lost sessions: others | Lost sessions: candidates | Complete | Converged |\n" +
	"|---|---|---|--:|--:|--:|--:|--:|--:|--:|--:|\n"

// deployDeficits returns the criteria by which any of our services loses to theirs with the same
// library.
func deployDeficits(ours, theirs []serviceResult) []string {
	var reasons []string
	check := func(reason string, loses bool) {
		if loses && !slices.Contains(reasons, reason) {
			reasons = append(reasons, reason)
		}
	}
	for _, our := range ours {
		for _, their := range theirs {
			if our.Library != their.Library {
				continue
			}
			check("lookups", our.FailedLookups.percent()-their.FailedLookups.percent() > shareMarginPoints)
			check("healthy missing", our.Missing.N > their.Missing.N)
			check("new unlisted", our.Unlisted.N > their.Unlisted.N)
			check("dead listed", our.Dead.N > their.Dead.N)
			check("sessions", our.LostSessions.N > their.LostSessions.N ||
				our.LostCandidates.N > their.LostCandidates.N)
			check("convergence", isSlower(our.CompleteMillis, their.CompleteMillis) ||
				isSlower(our.ExactMillis, their.ExactMillis))
		}
	}
	return reasons
}

func deployLines(system string, r result) string {
	if r.Failed {
		return fmt.Sprintf("| `%s` | %s | | | | | | | | | **trial failed** |\n", r.Fault, titles[system])
	}
	var b strings.Builder
	for _, s := range r.Services {
		clients, converged := s.Library, "**no**"
		if s.Agent {
			clients += ", agent"
		}
		if s.Converged {
			converged = fmt.Sprintf("%.1f s", float64(s.ExactMillis)/1000)
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %.1f%% |", r.Fault, titles[system], clients,
			s.FailedLookups.percent())
		for _, c := range []count{s.Missing, s.Unlisted, s.Dead, s.LostSessions, s.LostCandidates} {
			fmt.Fprintf(&b, " %d/%d |", c.N, c.Of)
		}
		fmt.Fprintf(&b, " %.1f s | %s |\n", float64(s.CompleteMillis)/1000, converged)
	}
	return b.String()
}
