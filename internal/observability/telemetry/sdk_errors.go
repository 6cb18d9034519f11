package telemetry

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
)

// An errorHandler receives all errors and warnings of the SDK, and removes the secrets from them.
type errorHandler struct {
	logger    *slog.Logger
	redactor  *strings.Replacer
	isCommand bool

	mu           sync.Mutex
	isCollecting bool
	collected    []error
	latest       error // only for a CLI command, which has no log
}

// installErrorHandler replaces the SDK's process-wide error handler and logger, which both write to
// standard error by default.
func installErrorHandler(logger *slog.Logger, isCommand bool) *errorHandler {
	h := &errorHandler{logger: logger, redactor: newRedactor(os.Environ()), isCommand: isCommand}
	otel.SetErrorHandler(h)
	otel.SetLogger(logr.New(logSink{h}))
	return h
}

// Handle implements otel.ErrorHandler. It ignores a nil error.
func (h *errorHandler) Handle(err error) {
	if err == nil {
		return
	}
	err = h.describe(err)
	if !h.store(err) {
		h.logger.Warn("telemetry failed", "error", err)
	}
}

func (h *errorHandler) store(err error) (isCollected bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.isCollecting:
		h.collected = append(h.collected, err)
	case h.isCommand:
		h.latest = err
	}
	return h.isCollecting
}

// collect keeps errors instead of logging them, until stop returns them.
func (h *errorHandler) collect() (stop func() []error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.isCollecting, h.collected = true, nil
	return func() []error {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.isCollecting = false
		return h.collected
	}
}

// takeLatest returns and clears the latest error of a CLI command.
func (h *errorHandler) takeLatest() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	err := h.latest
	h.latest = nil
	return err
}

// describe returns an error of the SDK in the form that may be printed, or nil if err is nil.
func (h *errorHandler) describe(err error) error {
	if err == nil {
		return nil
	}
	err = withProtocolHint(err)
	return &redactedError{h.redactor.Replace(err.Error()), err}
}

// A redactedError matches the same targets as its cause, but does not expose the cause's text.
type redactedError struct {
	text  string
	cause error
}

func (e *redactedError) Error() string        { return e.text }
func (e *redactedError) Is(target error) bool { return errors.Is(e.cause, target) }

// A logSink passes the SDK's log records to an errorHandler. Of their attributes, it keeps only the
// name of a variable, because the others can contain its value.
type logSink struct{ handler *errorHandler }

// sdkWarningLevel is the verbosity at which the SDK logs warnings.
const sdkWarningLevel = 1

// Enabled implements logr.LogSink. It admits warnings only while the SDK reads its settings.
func (s logSink) Enabled(level int) bool {
	if level > sdkWarningLevel {
		return false
	}
	s.handler.mu.Lock()
	defer s.handler.mu.Unlock()
	return s.handler.isCollecting
}

// Info implements logr.LogSink.
func (s logSink) Info(_ int, message string, attributes ...any) { s.Error(nil, message, attributes...) }

// Error implements logr.LogSink.
func (s logSink) Error(err error, message string, attributes ...any) {
	if err != nil {
		message += ": " + err.Error()
	}
	if i := slices.Index(attributes, any("environment variable")); i >= 0 && i+1 < len(attributes) {
		message = fmt.Sprintf("invalid %v (%s)", attributes[i+1], message)
	}
	s.handler.Handle(errors.New(message))
}

// Init implements logr.LogSink.
func (logSink) Init(logr.RuntimeInfo) {}

// WithValues implements logr.LogSink.
func (s logSink) WithValues(...any) logr.LogSink { return s }

// WithName implements logr.LogSink.
func (s logSink) WithName(string) logr.LogSink { return s }
