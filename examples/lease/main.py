"""Leases: one process acquires a lease and exits, and a later process takes it over.

export LOCKD_ENDPOINTS=127.0.0.1:7400
python3 examples/lease/main.py begin > lease.txt
python3 examples/lease/main.py finish "$(cat lease.txt)"
"""

import signal
import sys

import lockd


def main(arguments: list[str]) -> None:
    with lockd.Client() as client:
        if arguments == ["begin"]:
            print(client.lease("import/2026", ttl=600).ref)  # held for ten minutes
        elif len(arguments) == 2 and arguments[0] == "finish":
            with client.take_lease(arguments[1], ttl=60) as lease:  # invalidates the old reference
                print(f"finishing with token {lease.token}")
        else:
            sys.exit("usage: main.py begin | finish REFERENCE")


if __name__ == "__main__":
    # Exit normally on SIGTERM, so that the with blocks release the lease.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    main(sys.argv[1:])
