"""Hands a hold from one process to another. The first takes a lease and ends; a later one goes on with it.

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
            print(client.lease("import/2026", ttl=600).ref)  # nobody else gets the name for ten minutes
        elif len(arguments) == 2 and arguments[0] == "finish":
            with client.take_lease(arguments[1], ttl=60) as lease:  # the old reference is worth nothing now
                print(f"finishing with token {lease.token}")
        else:
            sys.exit("want: begin, or finish REFERENCE")


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # unwinds the with blocks, which release the lease
    main(sys.argv[1:])
