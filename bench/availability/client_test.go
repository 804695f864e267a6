package availability

import (
	"context"
	"errors"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

// fakeSession returns the scripted errors from its first pings.
type fakeSession struct {
	protocol
	pings []error
}

func (*fakeSession) attach(context.Context, net.Conn, time.Duration) error { return nil }

func (s *fakeSession) ping() (err error) {
	if len(s.pings) > 0 {
		err, s.pings = s.pings[0], s.pings[1:]
	}
	return err
}

func newFakeClient(pings ...error) (c *client, dialed *[]string) {
	dialed = new([]string)
	return &client{
		protocol: &fakeSession{pings: pings}, servers: []string{"a", "b"}, timeout: defaultSession,
		dial: func(_ context.Context, addr string) (net.Conn, error) {
			*dialed = append(*dialed, addr)
			conn, _ := net.Pipe()
			return conn, nil
		},
	}, dialed
}

func TestClientFailsOverAndRemembersOnlyExpiry(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for cause, wantExpired := range map[error]bool{net.ErrClosed: false, errExpired: true} {
			c, dialed := newFakeClient(nil, cause)
			c.idle(t.Context(), time.Now().Add(time.Minute))
			if want := []string{"a", "b"}; !slices.Equal(*dialed, want) {
				t.Errorf("after %q: dialed %v, want %v", cause, *dialed, want)
			}
			if c.expired != wantExpired {
				t.Errorf("after %q: expired = %v, want %v", cause, c.expired, wantExpired)
			}
		}
	})
}

func TestScheduleCountsRejectedAndBlockedRequestsEqually(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		const outage, window = 12 * second, 30 * second
		for _, blocks := range []bool{false, true} {
			c, _ := newFakeClient()
			origin := time.Now()
			requests := runSchedule(t.Context(), c, origin, 0, window, func() error {
				if time.Since(origin) >= outage {
					return nil
				}
				if blocks {
					sleep(t.Context(), outage)
				}
				return errors.New("unavailable")
			})
			// The requests due at 0, 3 and 6 seconds miss their deadlines.
			if got, want := successes(requests, window), (count{7, 10}); got != want {
				t.Errorf("blocks = %v: successes = %+v, want %+v", blocks, got, want)
			}
		}
	})
}
