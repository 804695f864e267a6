package sessions_test

import (
	"bytes"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/tiers"
)

// stubReplicated is a replicated tree that supports only the calls that local sessions need.
type stubReplicated struct{ tiers.Tier }

func (stubReplicated) Number() (member, incarnation uint32, ok bool) { return 1, 1, true }

func (stubReplicated) Key() []byte { return bytes.Repeat([]byte("k"), 32) }
func (stubReplicated) SessionState(tiers.SessionID) (sessions.State, bool) {
	return sessions.Unknown, false
}
func (stubReplicated) Route(string) (string, tiers.Tier)  { return "/", stubReplicated{} }
func (stubReplicated) Owns(tiers.SessionID) bool          { return false }
func (stubReplicated) Zxid() tiers.Zxid                   { return 1 }
func (stubReplicated) Renewed(tiers.SessionID) time.Time  { return time.Time{} }
func (stubReplicated) ReadOnly() bool                     { return false }
func (stubReplicated) ReadOnlyChanged() <-chan struct{}   { return nil }
func (stubReplicated) OnSessionEnd(func(tiers.SessionID)) {}
func (stubReplicated) Freshness() (time.Duration, bool)   { return 0, true }
func (stubReplicated) OnSessionMove(func(sessions.Move))  {}

// BenchmarkOpenClose opens, touches and closes one session while 10,000 others are open.
func BenchmarkOpenClose(b *testing.B) {
	m := sessions.New(
		sessions.Config{
			Replicated: stubReplicated{},
			Router:     stubReplicated{},
			Tick:       time.Second,
			Min:        time.Second,
			Max:        time.Minute,
		},
	)
	defer m.Stop()
	ctx, disconnect := b.Context(), func(error) {}
	for range 10_000 {
		if _, err := m.Open(ctx, time.Minute, disconnect); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		l, err := m.Open(ctx, time.Minute, disconnect)
		if err != nil {
			b.Fatal(err)
		}
		m.Touch(l.ID)
		if _, err := m.Close(ctx, l).Wait(ctx); err != nil {
			b.Fatal(err)
		}
	}
}
