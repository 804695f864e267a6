package cutover

import "slices"

// protocolVersion is the Version in requests and responses. Release 0.3.0 sends none, and releases
// 0.4.0 to 0.6.0 send 1 in responses only.
const protocolVersion = 2

// takesOver reports whether a server has responded, and can take over an abandoned switch.
func takesOver(r *Result) bool { return r.Err == nil && r.Version >= 2 }

const noTakeoverWarning = "this server runs release 0.6.0 or earlier, which cannot take over an interrupted switch: restart \"strata migrate run\" with the current release"

// drivesWithoutHeartbeats reports whether q is a step of a switch by a command of release 0.6.0 or
// earlier.
func (q *Request) drivesWithoutHeartbeats() bool {
	return q.Version < 2 &&
		slices.Contains([]Step{StepPrepare, StepAccept, StepCommit, StepReady}, q.Step)
}

// rehearses reports whether the agent knows the steps of a rehearsal that follow StepPreflight.
func (r *Response) rehearses() bool { return r.Version >= 1 }

const noRehearsalWarning = "this server runs release 0.3.0, which cannot rehearse a switch or compare its data: restart \"strata migrate run\" with the current release"

// allUseConfig reports whether all servers are known to import Position.Config. Release 0.3.0
// ignores it, and would start with a tree that differs from the others.
func allUseConfig(results []Result) bool {
	return !slices.ContainsFunc(results, func(r Result) bool { return r.Err != nil || !r.rehearses() })
}

// settingsOf returns a server's settings in the form in which all of the given servers report them.
func settingsOf(r *Report, results []Result) string {
	if slices.ContainsFunc(results, func(r Result) bool { return r.Err == nil && r.Report.Shared == "" }) {
		return r.Settings
	}
	return r.Shared
}
