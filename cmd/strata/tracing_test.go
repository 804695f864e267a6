package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.opentelemetry.io/otel"
)

func TestFailedTraceExportDoesNotLogPassword(t *testing.T) {
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	m := startMemberWithLog(t, log, "one", t.TempDir(), "--log-level", "warn",
		"--trace-to", "http://user:hunter2@"+collector.Listener.Addr().String())

	otel.Handle(errors.New("the collector is down"))
	m.stop()

	text, err := os.ReadFile(log.Name())
	if err != nil || !strings.Contains(string(text), "failed to export traces") {
		t.Fatalf("log = %q, %v, want a warning about the export", text, err)
	}
	if strings.Contains(string(text), "hunter2") {
		t.Errorf("log = %q, want no password", text)
	}
}
