import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from unittest import mock

from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import Span, SpanProcessor, TracerProvider

import lockd
from lockd import _outbox, _telemetry
from tests import test_exit, test_isolation
from tests.support import TIMEOUT, ClientTest, break_hold, wait_until


class Recorder(SpanProcessor):
    def __init__(self) -> None:
        self.spans: list[Span] = []

    def on_start(self, span: Span, parent_context: object = None) -> None:
        self.spans.append(span)


recorder, reader, provider = Recorder(), InMemoryMetricReader(), TracerProvider()
provider.add_span_processor(recorder)
trace.set_tracer_provider(provider)
metrics.set_meter_provider(MeterProvider([reader]))


class BlockedTelemetryTest(test_isolation.BlockedTest):
    def test_body_is_canceled(self) -> None:
        async def run() -> None:
            async with lockd.AsyncClient(timeout=TIMEOUT) as client, client.lock(self.name) as lock:
                await (await client.lock(self.name + "/inner")).release()
                await client.break_lock(self.name, lock.token)
                await asyncio.Event().wait()

        for target, method in (recorder, "on_start"), (recorder, "on_end"), (_telemetry._wait_histogram, "record"):
            with self.subTest(method), mock.patch.object(target, method, self.block):
                self.resume.clear()
                self.assertRaises(lockd.Broken, asyncio.run, run())
                self.blocked.get(timeout=TIMEOUT)
                self.resume.set()
                wait_until(lambda: not _outbox.spans._items)


class TelemetryTest(ClientTest):
    @mock.patch.object(_outbox, "MAX_WAIT", TIMEOUT)  # the machine may be busy
    def test_spans_and_metrics(self) -> None:
        recorder.spans.clear()
        with trace.get_tracer("test").start_as_current_span("job"):
            lock = self.client.lock(self.name)
        holder = self.other.holders(self.name)[0]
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
        self.assertEqual(holder.trace_id, trace.format_trace_id(job.context.trace_id))
        self.assertTrue(all(span.end_time for span in recorder.spans))
        data = reader.get_metrics_data()
        assert data
        names = {m.name for s in data.resource_metrics[0].scope_metrics if s.scope.name == "lockd" for m in s.metrics}
        self.assertEqual(names, {f"lockd.client.lock.{name}" for name in ("wait.duration", "hold.duration", "lost")})

    def test_trace_id_reaches_leases_and_leaders(self) -> None:
        def in_trace(trace_id: int) -> AbstractContextManager[object]:
            return trace.use_span(trace.NonRecordingSpan(trace.SpanContext(trace_id, 1, is_remote=True)))

        with in_trace(0xA):
            lease = self.client.lease(self.name, ttl=600)
        with self.other.observe(self.name) as leaders:
            self.assertEqual((leader := next(leaders)) and leader.trace_id, f"{0xA:032x}")
        with in_trace(0xB):
            self.client.take_lease(lease.ref, 600)
        self.assertEqual(self.other.holders(self.name)[0].trace_id, f"{0xB:032x}")


class ExitTest(test_exit.ProgramTest):
    def test_pending_spans_are_exported_before_the_provider_shuts_down(self) -> None:
        output = self.run_program("""
            from opentelemetry import trace
            from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
            class Processor(SpanProcessor):
                def on_end(self, span):
                    exiting.wait()
                    time.sleep(0.05)
                    print(span.name)
                def shutdown(self):
                    print("shutdown")
            provider, exiting = TracerProvider(), threading.Event()
            provider.add_span_processor(Processor())
            trace.set_tracer_provider(provider)
            lockd._telemetry._EXIT_TIMEOUT = 60
            client.lock(name).release()
            atexit.register(exiting.set)
        """)
        self.assertEqual(output.split(), ["lockd.lock.wait", "lockd.lock.hold", "shutdown"])
