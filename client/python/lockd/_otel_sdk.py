"""Recognizes the configurations of the OpenTelemetry SDK in which recording never blocks.

It reads private attributes of the SDK. An SDK that lacks them counts as one that can block.
"""

from __future__ import annotations

from typing import Any


def is_noop(provider: object) -> bool:
    """Return whether a provider is one of the API's, which record nothing."""
    module = type(provider).__module__
    return module == "opentelemetry.trace" or module.startswith("opentelemetry.metrics")


def span_processors(tracer_provider: object) -> tuple[object, ...] | None:
    """Return the processors of a provider, which can grow at any time, or None if it hides them."""
    return getattr(getattr(tracer_provider, "_active_span_processor", None), "_span_processors", None)


def never_blocks(tracer_provider: Any) -> bool:
    """Return whether a provider runs only the SDK's code, and exports on its own threads."""
    processors = span_processors(tracer_provider)
    return (
        processors is not None
        and _is_from_sdk(tracer_provider, "TracerProvider")
        and _is_from_sdk(tracer_provider._active_span_processor, "SynchronousMultiSpanProcessor")
        and _is_from_sdk(tracer_provider.id_generator)
        and _is_builtin_sampler(tracer_provider.sampler)
        and all(_is_from_sdk(processor, "BatchSpanProcessor") for processor in processors)
    )


def _is_builtin_sampler(sampler: object) -> bool:
    if not _is_from_sdk(sampler):
        return False
    delegates = (value for value in vars(sampler).values() if hasattr(value, "should_sample"))
    return all(map(_is_builtin_sampler, delegates))


def _is_from_sdk(value: object, name: str = "") -> bool:
    return type(value).__module__.startswith("opentelemetry.sdk.") and name in ("", type(value).__name__)
