package admin_test

import (
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/strata-coord/strata/internal/admin"
)

// The handler derives its readiness probe from the status that the application reports.
func ExampleHandler() {
	handler, err := admin.Handler(admin.Config{
		Status: func() admin.Status {
			return admin.Status{Member: "one", Reason: "waiting for a leader"}
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, path := range []string{"/healthz", "/readyz"} {
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, path, nil))
		fmt.Printf("%s: %d %s", path, response.Code, response.Body)
	}
	// Output:
	// /healthz: 200 ok
	// /readyz: 503 not ready: waiting for a leader
}

// A user with the read role can see the status, but cannot download a backup.
func ExampleAccess() {
	users := []admin.User{{Name: "alice", Role: admin.Reads, Token: "example-token"}}
	handler, err := admin.Handler(admin.Config{
		Status: func() admin.Status { return admin.Status{Member: "one", Ready: true} },
		Access: &admin.Access{Users: func() []admin.User { return users }},
	})
	if err != nil {
		log.Fatal(err)
	}
	for _, path := range []string{"/v1/status", "/v1/backup"} {
		request := httptest.NewRequest(http.MethodGet, "https://one.example"+path, nil)
		request.Header.Set("Authorization", "Bearer example-token")
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, request)
		fmt.Println(path, response.Code)
	}
	// Output:
	// /v1/status 200
	// /v1/backup 403
}
