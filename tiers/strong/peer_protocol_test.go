package strong

import "testing"

// Release 0.12.0 identifies the RPC methods by these numbers.
func TestMethodNumbersAreStable(t *testing.T) {
	for want, method := range []byte{
		1: methodForward, methodReadIndex, methodTerm, methodHeartbeats, methodLastSeen,
		methodRegister, methodStatus, methodCommitted, methodProbe, methodLongPoll, methodPreVote,
		methodSeal, methodLastWrite, methodCampaign, methodVerifyIdentity, methodStage, methodTrace,
	} {
		if int(method) != want {
			t.Errorf("method number = %d, want %d", method, want)
		}
	}
}
