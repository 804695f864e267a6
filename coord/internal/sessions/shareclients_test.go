package sessions_test

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/sessioninfo"
)

func TestMembersKnowTheLatestClientOfRegisteredSession(t *testing.T) {
	runClusterOnce(t, 3, false, func(t *testing.T, c *cluster) {
		first, second, observer := c.members[0], c.members[1], c.members[2]
		client := sessioninfo.NewRecord(sessioninfo.Description{Tag: "opened"}, nil)
		l, err := first.Open(sessioninfo.WithRecord(t.Context(), client), maxTimeout, func(error) {})
		if err != nil {
			t.Fatal(err)
		}
		restart := func(m *member) {
			m.crash()
			advance(2 * time.Second)
			m.start()
		}
		for _, x := range []struct {
			step string
			do   func()
			at   *member
			want string
		}{
			{"registration", func() { first.mustCreate(l.ID, "/locks/a") }, observer, "opened"},
			{"login", func() { client.Set(sessioninfo.Description{Tag: "changed"}) }, observer, "changed"},
			{"restart of another member", func() { restart(observer) }, observer, "changed"},
			{"restart of the host", func() { restart(first) }, first, "changed"},
			{"move", func() {
				second.attachEntries(grouping{split: oneBatch}, []*batchEntry{{name: "moved", lease: l}})
			}, observer, "moved"},
			{"wait of two minutes", func() { advance(2 * time.Minute) }, observer, "moved"},
			{"expiry", func() { c.expire(l.ID) }, observer, ""},
		} {
			x.do()
			advance(3 * time.Second)
			if got := x.at.SharedClient(l.ID).Tag; got != x.want {
				t.Fatalf("after the %s, the client's tag at %s = %q, want %q", x.step, x.at.name, got, x.want)
			}
		}
	})
}
