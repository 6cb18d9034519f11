package metrics

import (
	"cmp"
	"sync"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A labelSet identifies a series of a histogram.
type labelSet interface {
	comparable
	option() metric.MeasurementOption
}

// A labelCache keeps the attributes of each series from its first use, because building them
// allocates and sorts. It is safe for concurrent use.
type labelCache[L labelSet] struct {
	options sync.Map // L to []metric.RecordOption
}

func (c *labelCache[L]) get(labels L) []metric.RecordOption {
	cached, _ := c.options.Load(labels)
	options, ok := cached.([]metric.RecordOption)
	if !ok {
		options = []metric.RecordOption{labels.option()}
		c.options.Store(labels, options)
	}
	return options
}

type callLabels struct {
	kind wire.Type
	code wire.Code
}

// option follows the OpenTelemetry RPC conventions, which set error.type only on failures.
func (l callLabels) option() metric.MeasurementOption {
	status := request.StatusName(l.code)
	attributes := []attribute.KeyValue{
		attribute.String("rpc.system.name", "lockd"),
		attribute.String("rpc.method", cmp.Or(request.MethodName(l.kind), "_OTHER")),
		attribute.String("rpc.response.status_code", status),
	}
	if l.code.IsFailure() {
		attributes = append(attributes, attribute.String("error.type", status))
	}
	return withAttrs(attributes...)
}

type waitLabels struct {
	class string
	end   locktable.Code
}

func (l waitLabels) option() metric.MeasurementOption {
	return withAttrs(attribute.String("lockd.lock.class", l.class), attribute.String("lockd.wait.end", l.end.String()))
}

type holdLabels struct {
	class string
	end   locktable.EndReason
}

func (l holdLabels) option() metric.MeasurementOption {
	return withAttrs(attribute.String("lockd.lock.class", l.class), attribute.String("lockd.hold.end", l.end.String()))
}
