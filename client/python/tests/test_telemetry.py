from concurrent.futures import ThreadPoolExecutor

from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import Span, SpanProcessor, TracerProvider

import lockd
from tests.support import ClientTest, break_hold, wait_until


class Recorder(SpanProcessor):
    def __init__(self) -> None:
        self.spans: list[Span] = []

    def on_start(self, span: Span, parent_context: object = None) -> None:
        self.spans.append(span)


class TelemetryTest(ClientTest):
    def test_spans_and_metrics(self) -> None:
        recorder, reader, provider = Recorder(), InMemoryMetricReader(), TracerProvider()
        provider.add_span_processor(recorder)
        trace.set_tracer_provider(provider)
        metrics.set_meter_provider(MeterProvider([reader]))

        with trace.get_tracer("test").start_as_current_span("job"):
            lock = self.client.lock(self.name)
        waiter = ThreadPoolExecutor().submit(self.other.lock, self.name)
        wait_until(lambda: recorder.spans[-1].links)
        break_hold(self.name, lock.token, grace=0)
        lock.wait_ended()
        self.assertRaises(lockd.Broken, lock.release)
        waiter.result()

        job, wait, blocked, hold = recorder.spans
        self.assertEqual((wait.name, wait.parent, wait.status.is_ok), ("lockd.lock.wait", job.context, True))
        self.assertEqual((hold.name, hold.parent, hold.status.is_ok), ("lockd.lock.hold", job.context, False))
        self.assertEqual((wait.attributes or {})["lockd.token"], lock.token)
        self.assertEqual(blocked.links[0].context.span_id, wait.context.span_id)
        self.assertTrue(all(span.end_time for span in recorder.spans))
        data = reader.get_metrics_data()
        assert data
        names = {m.name for s in data.resource_metrics[0].scope_metrics if s.scope.name == "lockd" for m in s.metrics}
        self.assertEqual(names, {f"lockd.client.lock.{name}" for name in ("wait.duration", "hold.duration", "lost")})
