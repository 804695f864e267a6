package trafficotel

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/strata-coord/strata/internal/text/clip"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// Tracer returns a tracer for agent.Config.Tracer and coord.Config.Tracer. A request has spans at
// the client and at the member that serves it, and a write also has spans at the leader and for its
// disk. Each process needs its own Tracer to contribute spans. The client's provider makes the
// sampling decision.
func Tracer(p trace.TracerProvider) traffic.Tracer { return tracer{p.Tracer(scope)} }

type tracer struct{ trace.Tracer }

// header is the W3C Trace Context header that carries a span's ID.
const header = "traceparent"

var kinds = map[traffic.StepKind]trace.SpanKind{
	traffic.Inside: trace.SpanKindInternal, traffic.Asks: trace.SpanKindClient,
	traffic.Serves: trace.SpanKindServer,
}

// Begin implements traffic.Tracer.
func (t tracer) Begin(
	ctx context.Context, s *traffic.Step,
) (id string, end func(time.Time, error)) {
	if s.Parent != "" {
		ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{header: s.Parent})
	}
	ctx, span := t.Start(ctx, s.Name, trace.WithTimestamp(s.Begin),
		trace.WithSpanKind(kinds[s.Kind]))
	if span.IsRecording() {
		for _, a := range s.About {
			span.SetAttributes(attributeOf(a))
		}
	}
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, carrier)
	return carrier[header], func(at time.Time, err error) {
		if errors.Is(err, tiers.ErrBadValue) {
			err = tiers.ErrBadValue // the reason can quote a protected value
		}
		if err != nil {
			err = clipError(err)
			span.RecordError(err, trace.WithTimestamp(at))
			span.SetStatus(codes.Error, err.Error())
		}
		span.End(trace.WithTimestamp(at))
	}
}

// clipError shortens an error that quotes a long path, because exporters queue thousands of spans.
// It keeps the end of the message, which has the cause.
func clipError(err error) error {
	text := err.Error()
	if len(text) <= 2*clip.MaxBytes {
		return err
	}
	return errors.New(clip.Prefix(text) + "..." + strings.ToValidUTF8(text[len(text)-clip.MaxBytes:], ""))
}

func attributeOf(a slog.Attr) attribute.KeyValue {
	if a.Value.Kind() == slog.KindInt64 {
		return attribute.Int64(a.Key, a.Value.Int64())
	}
	return attribute.String(a.Key, clip.Text(a.Value.String()))
}
