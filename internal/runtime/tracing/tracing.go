// Package tracing exports OTLP traces of pod startup, from the binding to a virtual node until the pod is Ready at
// home, including the API requests involved. Tracing is off and free until Start is called. The caller defines the
// spans.
//
//	stop, err := tracing.Start(ctx, tracing.Config{Endpoint: "collector:4317", SampleRatio: 0.1, Service: "spillwayd"})
//	...
//	tracer := tracing.Current() // nil if tracing is off, and so are its spans
//	span := tracer.Begin(ctx, string(pod.UID), "offload pod", bound)
//	span.AddChild("create twin", sent, received)
//	span.End(ready)
//
// The trace ID is the pod's UID, so either can be looked up from the other.
package tracing

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"
)

// Protocols of OTLP, as OTEL_EXPORTER_OTLP_PROTOCOL names them.
const (
	GRPC = "grpc"
	HTTP = "http/protobuf"
)

// ErrInvalid is wrapped by all errors of Start.
var ErrInvalid = errors.New("tracing cannot be set up")

// Config configures the export of spans.
type Config struct {
	// Endpoint is the collector's host:port or URL. Empty disables tracing.
	Endpoint string
	// Protocol is GRPC (the default) or HTTP.
	Protocol string
	// Insecure disables TLS. It is ignored if Endpoint is a URL, whose scheme decides.
	Insecure bool
	// SampleRatio is the fraction of pods to trace, from 0 to 1.
	SampleRatio float64
	// Service, Version, Instance and Attributes describe this process.
	Service, Version, Instance string
	Attributes                 map[string]string
}

// Start enables tracing for the whole process. Spans are exported in the background, and are dropped if the collector
// does not respond. shutdown flushes the remaining spans. Without an Endpoint, Start and shutdown do nothing.
func Start(ctx context.Context, c Config) (shutdown func(context.Context) error, err error) {
	if c.Endpoint == "" {
		return func(context.Context) error { return nil }, nil
	}
	if c.SampleRatio < 0 || c.SampleRatio > 1 || math.IsNaN(c.SampleRatio) {
		return nil, fmt.Errorf("%w: the sample ratio must be between 0 and 1, not %v", ErrInvalid, c.SampleRatio)
	}

	client, err := newClient(c)
	if err != nil {
		return nil, err
	}

	exporter, err := otlptrace.New(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}

	provider := newProvider(sdktrace.WithBatcher(exporter), c)
	otel.SetTracerProvider(provider)
	return provider.Shutdown, nil
}

func newProvider(processor sdktrace.TracerProviderOption, c Config) *sdktrace.TracerProvider {
	attrs := []attribute.KeyValue{attribute.String("service.name", c.Service), attribute.String("service.version", c.Version)}
	if c.Instance != "" {
		attrs = append(attrs, attribute.String("service.instance.id", c.Instance))
	}
	for k, v := range c.Attributes {
		attrs = append(attrs, attribute.String(k, v))
	}
	return sdktrace.NewTracerProvider(processor, sdktrace.WithResource(resource.NewSchemaless(attrs...)),
		sdktrace.WithSampler(hashSampler(c.SampleRatio)), sdktrace.WithIDGenerator(idGenerator{}))
}

func newClient(c Config) (otlptrace.Client, error) {
	isURL := strings.Contains(c.Endpoint, "://")
	switch c.Protocol {
	case GRPC, "":
		options := []otlptracegrpc.Option{otlptracegrpc.WithEndpoint(c.Endpoint)}
		if isURL {
			options = []otlptracegrpc.Option{otlptracegrpc.WithEndpointURL(c.Endpoint)}
		}
		if c.Insecure && !isURL {
			options = append(options, otlptracegrpc.WithInsecure())
		}
		return otlptracegrpc.NewClient(options...), nil
	case HTTP:
		options := []otlptracehttp.Option{otlptracehttp.WithEndpoint(c.Endpoint)}
		if isURL {
			options = []otlptracehttp.Option{otlptracehttp.WithEndpointURL(c.Endpoint)}
		}
		if c.Insecure && !isURL {
			options = append(options, otlptracehttp.WithInsecure())
		}
		return otlptracehttp.NewClient(options...), nil
	}

	return nil, fmt.Errorf("%w: the protocol must be %s or %s, not %q", ErrInvalid, GRPC, HTTP, c.Protocol)
}

// hashSampler samples a fraction of traces by a hash of the trace ID. TraceIDRatioBased does not work for UUIDs,
// because it reads their fixed variant bits.
type hashSampler float64

// ShouldSample implements sdktrace.Sampler.
func (ratio hashSampler) ShouldSample(p sdktrace.SamplingParameters) sdktrace.SamplingResult {
	result := sdktrace.SamplingResult{Decision: sdktrace.Drop, Tracestate: trace.SpanContextFromContext(p.ParentContext).TraceState()}
	hash := fnv.New64a()
	_, _ = hash.Write(p.TraceID[:]) // a hash never fails
	if hashToFraction(hash.Sum64()) < float64(ratio) {
		result.Decision = sdktrace.RecordAndSample
	}
	return result
}

// hashToFraction maps a hash to [0, 1). It applies the MurmurHash3 finalizer, because the upper bits of FNV are not
// uniform for short inputs.
func hashToFraction(h uint64) float64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	return float64(h>>11) / (1 << 53)
}

// Description implements sdktrace.Sampler.
func (ratio hashSampler) Description() string { return fmt.Sprintf("ByTrace{%g}", float64(ratio)) }

// idGenerator takes the trace ID from withTraceID if the context has one. All other IDs are random.
type idGenerator struct{}

type traceIDKey struct{}

func withTraceID(ctx context.Context, uuid string) context.Context {
	var id trace.TraceID
	text := strings.ReplaceAll(uuid, "-", "")
	if n, err := hex.Decode(id[:], []byte(text[:min(len(text), 2*len(id))])); err != nil || n != len(id) || len(text) != 2*len(id) {
		_, _ = rand.Read(id[:]) // it never fails
	}
	return context.WithValue(ctx, traceIDKey{}, id)
}

// NewIDs implements sdktrace.IDGenerator.
func (g idGenerator) NewIDs(ctx context.Context) (trace.TraceID, trace.SpanID) {
	id, ok := ctx.Value(traceIDKey{}).(trace.TraceID)
	if !ok {
		_, _ = rand.Read(id[:]) // it never fails
	}
	return id, g.NewSpanID(ctx, id)
}

// NewSpanID implements sdktrace.IDGenerator.
func (idGenerator) NewSpanID(context.Context, trace.TraceID) (id trace.SpanID) {
	_, _ = rand.Read(id[:]) // it never fails
	return id
}
