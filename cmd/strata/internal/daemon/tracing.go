package daemon

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/strata-coord/strata/traffic"
	"github.com/strata-coord/strata/traffic/trafficotel"
)

// traceFlushTimeout bounds the export of the remaining spans at exit. A collector that is down
// must not make a restart outlast the leases of the process's clients.
const traceFlushTimeout = 2 * time.Second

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
	if u.RawQuery != "" {
		log.Warn("the query of --trace-to is not sent to the collector; pass tokens in OTEL_EXPORTER_OTLP_HEADERS")
	}
	exporting := []otlptracehttp.Option{otlptracehttp.WithEndpointURL(u.String())}
	if u.User != nil { // the exporter uses only the URL's scheme, host and path
		exporting = append(exporting, otlptracehttp.WithHeaders(headersWithLogin(u.User)))
	}
	exporter, err := otlptracehttp.New(context.Background(), exporting...)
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

// headersWithLogin returns the headers of an export, with basic authentication. They replace those
// that the exporter reads from the environment, so they include them. As in package http, an
// explicit Authorization header takes precedence over the URL.
func headersWithLogin(user *url.Userinfo) map[string]string {
	password, _ := user.Password()
	login := base64.StdEncoding.EncodeToString([]byte(user.Username() + ":" + password))
	headers := map[string]string{"Authorization": "Basic " + login}

	list := cmp.Or(strings.TrimSpace(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_HEADERS")),
		os.Getenv("OTEL_EXPORTER_OTLP_HEADERS"))
	for pair := range strings.SplitSeq(list, ",") {
		name, escaped, ok := strings.Cut(pair, "=")
		name = strings.TrimSpace(name)
		// The exporter also parses the list, and reports invalid entries.
		value, err := url.PathUnescape(escaped)
		if ok && err == nil && name != "" && !strings.ContainsAny(name, " \t\"(),/:;<>?@[\\]{}") {
			headers[http.CanonicalHeaderKey(name)] = strings.TrimSpace(value)
		}
	}
	return headers
}

// close exports the remaining spans, and drops them if that takes longer than traceFlushTimeout.
func (t *tracing) close() {
	if t.provider == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), traceFlushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		otel.Handle(fmt.Errorf("wait %v for the collector at exit: %w", traceFlushTimeout, err))
	}
}
