package shard_test

import (
	"net/http"
	"sync"
	"testing"
)

// The cases replace http.DefaultTransport, so they run one after the other.
func TestConcurrentCallersReuseConnectionsWithoutBase(t *testing.T) {
	original := http.DefaultTransport
	defer func() { http.DefaultTransport = original }()
	for _, stack := range []string{"shard", "discovery", "discovery,fence", "fence,shard"} {
		t.Run(stack, func(t *testing.T) {
			t.Run("https", func(t *testing.T) {
				withWeb(t, func(t *testing.T, w *web) {
					const callers = 8
					s := w.serveTLS("users")
					standard := w.trusting(s)
					standard.MaxIdleConns = original.(*http.Transport).MaxIdleConns
					http.DefaultTransport = standard
					client := w.client(stack, nil)
					burst := func() {
						var calls sync.WaitGroup
						for range callers {
							calls.Go(func() { wantPost(t, client, "https://users/?delay=1", "200 HTTP/1.1 users") })
						}
						calls.Wait()
					}

					for range 3 {
						burst()
						s.wantOpen(t, "between bursts", callers)
					}
					if got := s.accepted.Load(); got != callers {
						t.Errorf("connections for three bursts = %d, want %d", got, callers)
					}
					client.CloseIdleConnections()
					s.wantOpen(t, "after CloseIdleConnections", 0)
				})
			})
		})
	}
}
