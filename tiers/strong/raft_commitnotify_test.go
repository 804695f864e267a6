package strong

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

func FuzzNotification(f *testing.F) {
	n := notification{
		term: 3, commitIndex: 7, commitTerm: 2, leader: "m1", address: "10.0.0.1:7400",
	}
	whole := n.append(nil)
	f.Add(whole)
	f.Add(whole[:notificationNumbers])
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		x, err := decodeNotification(b)
		if err != nil {
			if !errors.Is(err, errNotification) || len(b) >= notificationNumbers+1<<16 {
				t.Fatalf("decodeNotification of %d bytes = %v, want errNotification for a short input",
					len(b), err)
			}
			return
		}
		if again := x.append(nil); !bytes.Equal(again, b) {
			t.Fatalf("round trip of %x = %x, want the same bytes", b, again)
		}
	})
}

// A new leader commits its configuration. Reads on followers must not wait for CommitTimeout to
// learn of that commit.
func TestReadsResumePromptlyAfterFailover(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.form()
		old := c.leader("")
		old.do(t, 0, create("/x", "", tiers.Persistent))
		survivors := c.others(old)
		c.stop(old)
		for survivors[0].tier.leaderTerm() == 0 && survivors[1].tier.leaderTerm() == 0 {
			<-time.After(time.Millisecond)
		}
		<-time.After(20 * time.Millisecond)
		start := time.Now()
		for _, m := range survivors {
			m.get(t, "/x")
		}
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("reads after the election took %v, want at most 100ms", took)
		}
	})
}
