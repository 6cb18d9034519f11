"""Watch: track the worker of each job from the current state and subsequent events.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/watch/main.py --prefix jobs/
"""

import argparse
import contextlib
import signal

import lockd


def main(prefix: str) -> None:
    workers: dict[str, str] = {}  # keyed by job name
    complete = False
    with lockd.Client() as client, client.watch(prefix, prefix=True, current=True) as events:
        for event in events:
            # A resync precedes the full state, at startup and after missed events.
            if event.kind == "resync":
                workers, complete = {}, False
            elif event.kind == "current":
                complete = True
                print(f"{len(workers)} jobs running", flush=True)
            elif event.kind == "granted":
                workers[event.name] = event.identity
            elif event.kind == "ended":
                workers.pop(event.name, None)
            if complete and event.kind in ("granted", "ended"):
                print(f"{event.name} {event.kind}: {event.identity}; {len(workers)} jobs running", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prefix", default="jobs/", help="prefix of the lock names to watch")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # handle SIGTERM like Ctrl-C
    with contextlib.suppress(KeyboardInterrupt):
        main(parser.parse_args().prefix)
