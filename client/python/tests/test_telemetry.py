import asyncio
import runpy
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any
from unittest import mock

from opentelemetry import metrics, trace
from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import InMemoryMetricReader
from opentelemetry.sdk.trace import Span, SpanProcessor, TracerProvider

import lockd
from lockd import _outbox, _telemetry
from lockd._messages import decode_list
from tests import test_exit, test_isolation
from tests.support import TIMEOUT, ClientTest, break_hold, count_waiters, wait_until


class Recorder(SpanProcessor):
    def __init__(self) -> None:
        self.spans: list[Span] = []

    def on_start(self, span: Span, parent_context: object = None) -> None:
        self.spans.append(span)


recorder, reader, provider = Recorder(), InMemoryMetricReader(), TracerProvider()
provider.add_span_processor(recorder)
trace.set_tracer_provider(provider)
metrics.set_meter_provider(MeterProvider([reader]))
tracer = trace.get_tracer("test")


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


def find_span(name: str, token: int) -> Span:
    spans = (span for span in recorder.spans if span.name == "lockd.lock." + name)
    return next(span for span in spans if (span.attributes or {}).get("lockd.token") == token)


class TelemetryTest(ClientTest):
    def setUp(self) -> None:
        super().setUp()
        patch = mock.patch.object(_outbox, "MAX_WAIT", TIMEOUT)  # the machine may be busy
        patch.start()
        self.addCleanup(patch.stop)
        _outbox.spans.flush()
        recorder.spans.clear()

    def test_hold_of_an_item_has_the_name_of_its_lock(self) -> None:
        self.client.set_pool(self.name, count=1, settle="10ms")
        locks = [self.client.lock(self.name, any_item=True)]
        locks[0].release()

        def work(shard: lockd.Lock) -> None:
            locks.append(shard)
            self.client.shutdown()

        self.client.run_shards(self.name, work)
        names = [(find_span("hold", lock.token).attributes or {})["lockd.lock.name"] for lock in locks]
        self.assertEqual(names, [self.name + "/0"] * 2)

    def test_spans_and_metrics(self) -> None:
        with tracer.start_as_current_span("job") as job:
            lock = self.client.lock(self.name)
        holder = self.other.holders(self.name)[0]
        break_hold(self.name, lock.token, grace=0)
        lock.wait_ended()
        self.assertRaises(lockd.Broken, lock.release)

        wait, hold, parent = find_span("wait", lock.token), find_span("hold", lock.token), job.get_span_context()
        self.assertEqual((wait.parent, wait.status.is_ok), (parent, True))
        self.assertEqual((hold.parent, hold.status.is_ok), (parent, False))
        session = self.client._worker.engine.current_session
        assert session
        common = {
            "lockd.lock.name": self.name,
            "lockd.lock.mode": "exclusive",
            "lockd.token": lock.token,
            "lockd.session.id": session.public_id.hex(),
        }
        self.assertEqual(wait.attributes, {**common, "lockd.outcome": "acquired", "lockd.previous": "unknown"})
        self.assertEqual(hold.attributes, {**common, "lockd.outcome": "interrupted", "error.type": "lost"})
        self.assertEqual(holder.trace_id, trace.format_trace_id(parent.trace_id))
        self.assertTrue(all(span.end_time for span in recorder.spans))
        data = reader.get_metrics_data()
        assert data
        names = {m.name for s in data.resource_metrics[0].scope_metrics if s.scope.name == "lockd" for m in s.metrics}
        self.assertEqual(names, {f"lockd.client.lock.{name}" for name in ("wait.duration", "hold.duration", "lost")})

    def test_failures_have_an_error_type(self) -> None:
        with self.assertRaises(lockd.WrongKind), self.client.lock(self.name):
            self.other.lock(self.name, slots=2)
        _outbox.spans.flush()
        got = [(span.attributes or {}).get("error.type") for span in recorder.spans]
        self.assertEqual(got, [None, "failed", "invalid"])
        data = reader.get_metrics_data()
        assert data
        found = [metric for scope in data.resource_metrics[0].scope_metrics for metric in scope.metrics]
        series = [(metric.name, point.attributes) for metric in found for point in metric.data.data_points]
        self.assertIn(("lockd.client.lock.wait.duration", {"lockd.outcome": "error", "error.type": "invalid"}), series)
        self.assertIn(("lockd.client.lock.hold.duration", {"error.type": "failed"}), series)

    def test_work_is_a_child_of_the_hold(self) -> None:
        names = self.name, self.name + "/second"
        with self.assertRaises(KeyError), self.client.lock(*names) as lock:
            tracer.start_span("work").end()
            raise KeyError("secret")
        self.assertIs(trace.get_current_span(), trace.INVALID_SPAN)
        wait, hold, work = recorder.spans
        self.assertEqual((hold.parent, work.parent), (wait.context, hold.context))
        want = {"lockd.lock.name": self.name, "lockd.lock.names": names, "lockd.token": lock.token}
        self.assertLessEqual({**want, "lockd.outcome": "failed"}.items(), (hold.attributes or {}).items())
        self.assertEqual(hold.status.description, "failed")

    def test_example_records_one_trace(self) -> None:
        with mock.patch("signal.signal"), mock.patch("sys.stdout"):
            runpy.run_path(str(Path(__file__).parents[3] / "examples" / "tracing" / "app.py"))
        job, wait, hold, work = recorder.spans
        self.assertEqual((wait.name, hold.name), ("lockd.lock.wait", "lockd.lock.hold"))
        self.assertEqual((wait.parent, hold.parent, work.parent), (job.context, job.context, hold.context))

    def test_async_job_and_taken_lease_are_children_of_their_holds(self) -> None:
        @lockd.run_once(self.name, at_least=600, client=self.client)
        async def job() -> None:
            self.assertIs(trace.get_current_span(), find_span("hold", lockd.current_lock().token))

        asyncio.run(job())
        self.assertEqual((recorder.spans[-1].attributes or {})["lockd.outcome"], "succeeded")
        with self.client.take_lease(self.other.lease(self.name + "/lease", ttl=600).ref, 600) as lease:
            self.assertIs(trace.get_current_span(), find_span("hold", lease.token))

    def test_blocks_can_end_in_any_order_and_in_another_thread(self) -> None:
        with tracer.start_as_current_span("job") as job, mock.patch("opentelemetry.context.logger") as logger:
            first, second, third = (self.client.lock(f"{self.name}/{i}").__enter__() for i in range(3))
            first.__exit__(None, None, None)
            self.assertIs(trace.get_current_span(), find_span("hold", third.token))
            ThreadPoolExecutor().submit(third.__exit__, None, None, None).result()
            second.__exit__(None, None, None)
            self.assertIs(trace.get_current_span(), job)
        self.assertEqual(logger.mock_calls, [])

    def test_close_ends_the_span_of_a_lock_but_not_of_a_lease(self) -> None:
        lock, lease = self.client.lock(self.name), self.client.lease(self.name + "/lease", ttl=600)
        self.client.close()
        self.assertEqual([find_span("hold", held.token).is_recording() for held in (lock, lease)], [False, True])

    def test_wait_links_to_every_hold_that_blocked_it(self) -> None:
        def lease() -> int:
            with self.client.lease(self.name, ttl=600) as held:
                return held.token

        first, pool = self.client.lock(self.name), ThreadPoolExecutor()
        second = pool.submit(lease)
        wait_until(lambda: count_waiters(self.name) == 1)
        third = pool.submit(self.other.lock, self.name)
        wait_until(lambda: count_waiters(self.name) == 2)
        first.release()
        wait = find_span("wait", third.result(TIMEOUT).token)
        holds = [find_span("hold", token).context.span_id for token in (first.token, second.result(TIMEOUT))]
        self.assertEqual([link.context.span_id for link in wait.links], holds)
        self.assertEqual(set(wait.links[0].attributes or {}), {"lockd.link", "lockd.token", "lockd.blocked_seconds"})
        self.assertEqual((wait.attributes or {})["lockd.queue.ahead"], 1)

    def test_link_reports_a_zero_share_of_the_wait(self) -> None:
        def decode_without_time(*args: Any) -> list[Any]:
            return [blocker._replace(blocked=0) for blocker in decode_list(*args)]

        with mock.patch.object(_telemetry, "decode_list", decode_without_time):
            self.test_wait_links_to_every_hold_that_blocked_it()

    def test_canceled_wait_links_to_the_request_of_the_holder(self) -> None:
        lock = self.client.lock(self.name)
        with mock.patch.object(_telemetry.Wait, "note_outcome", autospec=True) as note:
            waiter = ThreadPoolExecutor().submit(self.other.lock, self.name)
            wait_until(lambda: note.called and note.call_args.args[0].holders)
        self.other.close()
        self.assertRaises(lockd.Closed, waiter.result, TIMEOUT)
        _outbox.spans.flush()
        wait = recorder.spans[-1]
        self.assertEqual([link.context.span_id for link in wait.links], [find_span("wait", lock.token).context.span_id])
        self.assertEqual((wait.attributes or {})["lockd.outcome"], "error")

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

    def test_caller_records_only_while_the_sdk_cannot_block(self) -> None:
        output = self.run_program("""
            from unittest import mock
            from opentelemetry import trace
            from opentelemetry.sdk.trace import SpanProcessor, TracerProvider
            from opentelemetry.sdk.trace.export import BatchSpanProcessor
            from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
            provider, exporter = TracerProvider(), InMemorySpanExporter()
            provider.add_span_processor(BatchSpanProcessor(exporter))
            trace.set_tracer_provider(provider)
            spans = lockd._outbox.spans
            with mock.patch.object(spans, "submit", wraps=spans.submit) as submit:
                with client.lock(name):
                    trace_id, current = client.holders(name)[0].trace_id, trace.get_current_span()
                print(submit.call_count)
                provider.force_flush()
                wait, hold = exporter.get_finished_spans()
                print(hold.parent == wait.context, hold.context == current.context)
                print(trace_id == trace.format_trace_id(wait.context.trace_id), len(wait.attributes))
                provider.add_span_processor(SpanProcessor())
                client.lock(name).release()
                print(submit.call_count)
        """)
        self.assertEqual(output.split(), ["0", "True", "True", "True", "6", "4"])

    def test_release_does_not_wait_for_the_span_of_its_block(self) -> None:
        output = self.run_program("""
            from opentelemetry import trace
            from opentelemetry.sdk.trace import TracerProvider
            trace.set_tracer_provider(TracerProvider())
            with client.lock(name) as lock:
                with trace.get_current_span()._lock:  # as if a signal interrupted set_attribute
                    lock.release()
            print(client.holders(name))
        """)
        self.assertEqual(output.split(), ["[]"])

    def test_caller_holds_no_mutex_that_a_flush_of_metrics_needs(self) -> None:
        output = self.run_program("""
            from opentelemetry import metrics, trace
            from opentelemetry.sdk.metrics import AlwaysOnExemplarFilter, MeterProvider, export
            from opentelemetry.sdk.trace import TracerProvider
            trace.set_tracer_provider(TracerProvider())
            class Filter(AlwaysOnExemplarFilter):
                def should_sample(self, *_):
                    print(threading.current_thread() is threading.main_thread())
            reader = export.InMemoryMetricReader()
            lockd._outbox.MAX_WAIT = 60  # the machine may be busy
            metrics.set_meter_provider(MeterProvider([reader], exemplar_filter=Filter()))
            client.lock(name).release()
            lockd._outbox.spans.flush()
            print(len(reader.get_metrics_data().resource_metrics[0].scope_metrics[0].metrics))
        """)
        self.assertEqual(output.split(), ["False", "False", "2"])
