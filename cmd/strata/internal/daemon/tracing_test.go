package daemon

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/strata-coord/strata/internal/testkit/faketime"
)

func TestTraceExportSendsTheLoginOfItsURL(t *testing.T) {
	for name, c := range map[string]struct{ login, headers, authorization, tenant string }{
		"no login":         {"", "x-tenant=a", "", "a"},
		"escaped password": {"user:p%40ss@", "", "Basic dXNlcjpwQHNz", ""},
		"other headers":    {"user:p%40ss@", "bad name=1, x-tenant = a%20b,c", "Basic dXNlcjpwQHNz", "a b"},
		"explicit header":  {"user:p%40ss@", "authorization=Bearer%20t", "Bearer t", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("OTEL_TRACES_SAMPLER", "always_on")
			t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", c.headers)
			received := make(chan http.Header, 1)
			collector := httptest.NewServer(http.HandlerFunc(
				func(_ http.ResponseWriter, r *http.Request) { received <- r.Header }))
			defer collector.Close()

			var traces tracing
			to := "http://" + c.login + collector.Listener.Addr().String()
			if _, err := traces.open(to, "one", slog.New(slog.DiscardHandler)); err != nil {
				t.Fatal(err)
			}
			_, span := traces.provider.Tracer("test").Start(t.Context(), "write")
			span.End()
			traces.close()

			if len(received) == 0 {
				t.Fatal("the collector received no export")
			}
			header := <-received
			if got := header.Get("Authorization"); got != c.authorization {
				t.Errorf("Authorization = %q, want %q", got, c.authorization)
			}
			if got := header.Get("X-Tenant"); got != c.tenant {
				t.Errorf("X-Tenant = %q, want %q", got, c.tenant)
			}
		})
	}
}

// silentCollector is an exporter whose collector does not respond until the channel is closed.
type silentCollector chan struct{}

func (c silentCollector) ExportSpans(context.Context, []sdk.ReadOnlySpan) error {
	<-c
	return nil
}

func (silentCollector) Shutdown(context.Context) error { return nil }

func TestStopWaitsTwoSecondsForTraceCollector(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		collector := make(silentCollector)
		defer close(collector)
		traces := tracing{sdk.NewTracerProvider(sdk.WithBatcher(collector))}
		_, span := traces.provider.Tracer("test").Start(t.Context(), "write")
		span.End()

		start := time.Now()
		traces.close()
		if took := time.Since(start); took != 2*time.Second {
			t.Errorf("close took %v, want 2s", took)
		}
	})
}
