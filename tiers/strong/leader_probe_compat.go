package strong

// appendOldRefusal completes the response to a probe from release 0.3.0 or earlier. Such a member
// reports only its disk space, and rejects writes while the term in the response is followed by a
// reason. It knows no memory budget, so the leader decides for it.
func (el *elections) appendOldRefusal(b []byte) []byte {
	if refusal := el.space.refusalReason(); refusal != "" {
		return append(b, refusal...)
	}
	if err := el.memory.budget.Admit(1, false); err != nil {
		return append(b, err.Error()...)
	}
	return b
}
