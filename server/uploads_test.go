package server

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestStalledUploadsLockNoOneOut(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		request string
		length  int
	}{
		"large values":      {"PUT /v1/config/value?path=/config/stalled", 4 << 20},
		"registrations":     {"PUT /v1/services/api/stalled", 1000},
		"values of locks":   {"POST /v1/locks/holder?path=/locks/stalled&wait=0s", 1000},
		"previews of edits": {"POST /page/diff?split=0", 1000},
	} {
		t.Run(name, func(t *testing.T) {
			srv := start(t, openNode(t, memberConfig(t)),
				Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
			const lock = "/v1/locks/holder?path=/locks/job"
			var grant struct{ Handle string }
			granted, _ := newAdminClient(t, srv).send("POST", lock+"&ttl=40s&wait=0s", "").expect(200)
			mustDo(t, "decode the grant", json.Unmarshal([]byte(granted), &grant))

			// Each upload waits for its "100 Continue", which shows that the handler is reading.
			stalled := make([]adminClient, adminConnections()+10)
			for i := range stalled {
				stalled[i] = newAdminClient(t, srv)
				_, err := fmt.Fprintf(stalled[i],
					"%s HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n",
					c.request, c.length)
				mustDo(t, "start an upload", err)
				stalled[i].expect(http.StatusContinue)
			}

			newAdminClient(t, srv).send("GET", "/healthz", "").expect(200)
			newAdminClient(t, srv).send("PUT", lock, "", "Strata-Handle: "+grant.Handle).expect(200)
			newAdminClient(t, srv).send("PUT", "/v1/services/api/a", `{"address":"127.0.0.1:1"}`).expect(201)
			newAdminClient(t, srv).send("PUT", "/v1/config/value?path=/config/a", "new").expect(200)
			mustDo(t, "set a deadline", stalled[0].SetDeadline(time.Now().Add(time.Minute)))
			stalled[0].expect(http.StatusServiceUnavailable)
			for _, upload := range stalled {
				upload.Close()
			}
		})
	}
}

func TestUploadBudgetFollowsMemoryLimit(t *testing.T) {
	t.Parallel()
	w := newWaiters(assumedFiles)
	if got := w.uploadBytes(); got > maxUploadBytes {
		t.Errorf("default budget = %d, want at most %d", got, maxUploadBytes)
	}
	w.fitMemory(512 << 20)
	if got := w.uploadBytes(); got != 32<<20 {
		t.Errorf("budget under a limit of 512 MiB = %d, want 32 MiB", got)
	}
}

func TestLargestBodyFollowsMemoryLimit(t *testing.T) {
	t.Parallel()
	srv := start(t, openNode(t, memberConfig(t)),
		Config{AdminListen: "127.0.0.1:0", Admin: AdminConfig{Loopback: "all"}})
	srv.admin.waiting.fitMemory(448 << 20)
	if got := srv.admin.waiting.maxBody(); got != 64<<20 {
		t.Errorf("largest body under a limit of 448 MiB = %d, want 64 MiB", got)
	}

	srv.admin.waiting.fitMemory(56 << 20)
	for _, request := range []string{"PUT /v1/config/value?path=/config/a", "POST /v1/tree/txn"} {
		client := newAdminClient(t, srv)
		_, err := fmt.Fprintf(client,
			"%s HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\nContent-Length: %d\r\n\r\n",
			request, 9<<20)
		mustDo(t, "start an upload", err)
		if text, _ := client.expect(413); !strings.Contains(text, "a body of only 8 MiB") {
			t.Errorf("%s = %q, want the limit of 8 MiB", request, text)
		}
	}
}
