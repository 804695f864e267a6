package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/trafficotel"
)

// tracing exports spans to an OpenTelemetry collector. The zero value exports nothing.
type tracing struct{ provider *sdk.TracerProvider }

// open starts exporting spans to the given collector URL, under the given process name. If the URL
// is empty, it returns a nil tracer.
func (t *tracing) open(to, name string, log *slog.Logger) (traffic.Tracer, error) {
	if to == "" {
		return nil, nil
	}
	u, err := url.Parse(to)
	if err != nil {
		return nil, fmt.Errorf("--trace-to: %w", err)
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/v1/traces" // the standard OTLP path
	}
	exporter, err := otlptracehttp.New(context.Background(),
		otlptracehttp.WithEndpointURL(u.String()))
	if err != nil {
		return nil, fmt.Errorf("--trace-to: %w", err)
	}
	options := []sdk.TracerProviderOption{sdk.WithBatcher(exporter), sdk.WithResource(
		resource.NewSchemaless(attribute.String("service.name", "strata"),
			attribute.String("service.instance.id", name)))}
	if os.Getenv("OTEL_TRACES_SAMPLER") == "" { // sample only traces that clients started
		options = append(options, sdk.WithSampler(sdk.ParentBased(sdk.NeverSample())))
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		log.Warn("failed to export traces", "to", u.Redacted(), "err", err)
	}))
	t.provider = sdk.NewTracerProvider(options...)
	return trafficotel.Tracer(t.provider), nil
}

// close flushes the remaining spans.
func (t *tracing) close(ctx context.Context) {
	if t.provider != nil {
		_ = t.provider.Shutdown(ctx) // failures go to the error handler
	}
}
