package trafficotel

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

func TestTracerLinksClientAndServerSpans(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
	x, start := Tracer(provider), time.Now()
	ctx, root := provider.Tracer("the program").Start(t.Context(), "order")
	clientID, endClient := x.Begin(ctx, &traffic.Step{Name: "strata create", Begin: start,
		Kind: traffic.Asks, About: []slog.Attr{slog.String("strata.path", "/a")}})
	// The server's process knows only the parent's ID.
	_, endServer := x.Begin(t.Context(), &traffic.Step{Parent: clientID, Name: "strata create",
		Begin: start,
		Kind:  traffic.Serves, About: []slog.Attr{slog.Int64("strata.entry", 5)}})
	endServer(start.Add(time.Second), errors.New("no such znode"))
	endClient(start.Add(2*time.Second), nil)

	all := spans.Ended()
	if len(all) != 2 {
		t.Fatalf("ended spans = %d, want 2", len(all))
	}
	server, client := all[0], all[1]
	if client.Parent().SpanID() != root.SpanContext().SpanID() ||
		server.Parent().SpanID() != client.SpanContext().SpanID() ||
		server.SpanContext().TraceID() != root.SpanContext().TraceID() {
		t.Error("the spans do not form the chain application, client, server")
	}
	if client.SpanKind() != trace.SpanKindClient || server.SpanKind() != trace.SpanKindServer ||
		server.Status().Code != codes.Error ||
		server.EndTime().Sub(server.StartTime()) != time.Second ||
		server.Attributes()[0].Value.AsInt64() != 5 ||
		client.Attributes()[0].Value.AsString() != "/a" {
		t.Errorf("client span = %+v, server span = %+v; want the kinds, status, times and attributes of their steps", client, server)
	}

	// A child of an unsampled span is not sampled.
	unsampled := Tracer(sdk.NewTracerProvider(sdk.WithSampler(sdk.NeverSample())))
	id, _ := unsampled.Begin(t.Context(), &traffic.Step{Name: "strata create", Begin: start})
	_, end := x.Begin(t.Context(), &traffic.Step{Parent: id, Name: "strata create", Begin: start})
	if end(time.Now(), nil); len(spans.Ended()) != 2 {
		t.Errorf("a child of the unsampled span %q was recorded", id)
	}
}

func TestSpanDoesNotQuoteRejectedValue(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	x := Tracer(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))
	_, end := x.Begin(t.Context(), &traffic.Step{Name: "strata setData", Begin: time.Now()})
	end(time.Now(), &tiers.ValueError{Reason: "hunter2"})

	span := spans.Ended()[0]
	got := span.Status().Description + fmt.Sprint(span.Events()[0].Attributes)
	if strings.Contains(got, "hunter2") || !strings.Contains(got, tiers.ErrBadValue.Error()) {
		t.Errorf("status and event = %s, want the rejection without its reason", got)
	}
}
