package cutover

// protocolVersion is the Version in an agent's responses. Release 0.3.0 sends none.
const protocolVersion = 1

// rehearses reports whether the agent knows the steps of a rehearsal that follow StepPreflight.
func (r *Response) rehearses() bool { return r.Version >= 1 }

const noRehearsalWarning = "this server runs release 0.3.0, which cannot rehearse a switch or compare its data: restart \"strata migrate run\" with the current release"
