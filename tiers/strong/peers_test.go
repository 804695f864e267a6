package strong

import "testing"

// Members of release 0.1.0 know the questions by these numbers.
func TestMethodNumbers(t *testing.T) {
	for want, method := range []byte{
		1: methodForward, methodReadIndex, methodTerm, methodHeartbeats, methodLastSeen,
		methodRegister, methodStatus, methodCommitted, methodProbe, methodLongPoll, methodPreVote,
		methodSeal, methodLastWrite, methodCampaign, methodVerifyIdentity, methodStage, methodTrace,
	} {
		if int(method) != want {
			t.Errorf("the method that was %d is %d now", want, method)
		}
	}
}
