package gateway

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// maxAttributeLen limits the text that a caller can put into a span attribute.
const maxAttributeLen = 512

// startSpan returns a context with the span of a request, or ctx if tracing is off.
func (t *telemetry) startSpan(ctx context.Context, p Protocol, operation string) context.Context {
	if t.tracer == nil {
		return ctx
	}
	ctx, span := t.tracer.Start(ctx, string(p)+" "+operation, trace.WithSpanKind(trace.SpanKindServer))
	if !span.IsRecording() {
		return ctx
	}
	if p == Redis { // OpenTelemetry's database conventions cover only client spans
		span.SetAttributes(attribute.String("rpc.system.name", string(p)), attribute.String("rpc.method", operation))
	}
	if from, ok := ctx.Value(peerKey{}).(*peer); ok {
		setAddress(span, "client", from.conn.RemoteAddr())
		setAddress(span, "network.peer", from.conn.RemoteAddr())
		setAddress(span, "network.local", from.conn.LocalAddr())
	}
	return ctx
}

func setAddress(span trace.Span, namespace string, address net.Addr) {
	if a, err := netip.ParseAddrPort(address.String()); err == nil {
		span.SetAttributes(attribute.String(namespace+".address", a.Addr().String()),
			attribute.Int(namespace+".port", int(a.Port())))
	}
}

// endSpan records the result of a request and ends its span.
func endSpan(span trace.Span, labels requestLabels) {
	if span.IsRecording() {
		span.SetAttributes(attribute.String("lockd.outcome", labels.result))
		if labels.errorType != "" {
			span.SetAttributes(attribute.String("error.type", labels.errorType))
			span.SetStatus(codes.Error, labels.result) // the error text may quote a lock's value
		}
	}
	span.End()
}

// traceKeys adds the first lock of a transaction to the request's span, with its token if the
// transaction has acquired the lock.
func traceKeys(ctx context.Context, tx *Txn) {
	span := trace.SpanFromContext(ctx)
	if !span.IsRecording() || len(tx.entries) == 0 {
		return
	}
	e := tx.entries[0]
	span.SetAttributes(attribute.String("lockd.lock.name", e.update.Name))
	if e.update.Action == client.KeyPut && e.key.Token != 0 {
		span.SetAttributes(attribute.Int64("lockd.token", int64(e.key.Token)))
	}
}

// TraceHTTP adds the attributes of an HTTP request to the span that [Gateway.StartRequest] has
// started. The handler must respond through the result, which records the status code.
func TraceHTTP(ctx context.Context, w http.ResponseWriter, r *http.Request) http.ResponseWriter {
	span := trace.SpanFromContext(ctx)
	if !span.IsRecording() {
		return w
	}
	set := func(key, value string) {
		if value != "" {
			span.SetAttributes(attribute.String(key, locktypes.FitText(value, maxAttributeLen)))
		}
	}
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete,
		http.MethodConnect, http.MethodOptions, http.MethodTrace:
		set("http.request.method", r.Method)
	default:
		set("http.request.method", "_OTHER")
		set("http.request.method_original", r.Method)
	}
	scheme := "http"
	if r.TLS != nil {
		scheme = "https"
	}
	set("url.scheme", scheme)
	set("url.path", r.URL.EscapedPath())
	set("network.protocol.version", strings.TrimPrefix(r.Proto, "HTTP/"))
	set("user_agent.original", r.UserAgent())
	span.SetAttributes(statusCodeKey.Int(http.StatusOK)) // unless the handler calls WriteHeader
	return tracedWriter{w, span}
}

const statusCodeKey = attribute.Key("http.response.status_code")

// A tracedWriter adds the status code of a response to a span.
type tracedWriter struct {
	http.ResponseWriter
	span trace.Span
}

// WriteHeader implements [http.ResponseWriter].
func (w tracedWriter) WriteHeader(code int) {
	w.span.SetAttributes(statusCodeKey.Int(code))
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap supports [http.ResponseController].
func (w tracedWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }
