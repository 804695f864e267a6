package protocol

import (
	"errors"
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// Release 0.12.0 sends and recognizes bare sentinels by these numbers and texts.
func TestBareSentinelsKeepTheirWireTexts(t *testing.T) {
	for number, text := range map[int32]string{
		1:  "znode does not exist",
		2:  "znode exists already",
		3:  "znode has children",
		4:  "version does not match",
		5:  "caller lacks the permission",
		6:  "invalid ACL",
		7:  "ephemeral znodes cannot have children",
		8:  "bad arguments",
		9:  "quota exceeded",
		10: "txn is too large",
		11: "no such watch",
		12: "session has ended",
		13: "session has moved to another member",
		14: "session password is wrong",
		15: "undone: a later op of the txn failed",
		16: "not tried: an earlier op of the txn failed",
		17: "not available now",
		18: "no space left on disk",
		19: "outcome unknown",
		20: "state is too old",
		21: "not offered by this tier",
		22: "closed",
		23: "declared never to apply before it arrived",
		24: "no former versions are kept here",
		25: "this version is not kept",
		26: "bad value",
	} {
		sentinel := sentinels[number]
		for _, err := range []error{sentinel, &tiers.OpError{Op: "read", Err: sentinel}} {
			if got := EncodeError(err).Text; got != text {
				t.Errorf("%v is sent as %q, want %q", err, got, text)
			}
		}
		received := Failure{Is: []int32{number}, Text: text}
		if got := received.Decode(); any(got) != any(sentinel) {
			t.Errorf("%q is decoded as %#v, want the sentinel itself", text, got)
		}
	}
}

func TestWrappedSentinelKeepsItsMessage(t *testing.T) {
	sent := fmt.Errorf("%w: no quorum", tiers.ErrUnavailable)
	failure := EncodeError(sent)
	got := failure.Decode()
	if !errors.Is(got, tiers.ErrUnavailable) || got.Error() != sent.Error() {
		t.Errorf("got %v, want %v", got, sent)
	}
}

// A custom tier may leave the cause of an error nil.
func TestErrorWithoutCauseIsEncoded(t *testing.T) {
	for _, err := range []error{&tiers.UnknownOutcomeError{}, &tiers.OpError{Op: "read"}} {
		f := EncodeError(err)
		if got := f.Decode(); got == nil || got.Error() != err.Error() {
			t.Errorf("Decode() = %v, want %v", got, err)
		}
	}
}
