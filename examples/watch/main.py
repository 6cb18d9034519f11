"""Keeps a table of who works on which job. The cluster tells the state first, and then every change.

LOCKD_ENDPOINTS=127.0.0.1:7400 python3 examples/watch/main.py --prefix jobs/
"""

import argparse
import contextlib
import signal

import lockd


def main(prefix: str) -> None:
    workers: dict[str, str] = {}  # by job
    complete = False
    with lockd.Client() as client, client.watch(prefix, prefix=True, current=True) as events:
        for event in events:
            if event.kind == "resync":  # the state follows: at the start, and after a gap that no node can fill
                workers, complete = {}, False
            elif event.kind == "current":
                complete = True
                print(f"{len(workers)} jobs at work", flush=True)
            elif event.kind == "granted":
                workers[event.name] = event.identity
            elif event.kind == "ended":
                workers.pop(event.name, None)
            if complete and event.kind in ("granted", "ended"):
                print(f"{event.name} {event.kind}: {event.identity}; {len(workers)} jobs at work", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--prefix", default="jobs/", help="what the names of the locks begin with")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # exit as on Ctrl-C
    with contextlib.suppress(KeyboardInterrupt):
        main(parser.parse_args().prefix)
