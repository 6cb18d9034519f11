"""Tests for the end of a process that uses gevent or eventlet. See also green_cases.py."""

from tests import test_exit

PATCHES = {
    "gevent": "import gevent as green, gevent.monkey; gevent.monkey.patch_all()",
    "eventlet": "import eventlet as green; green.monkey_patch()",
}
PROGRAM = """
def work():
    while True:
        green.sleep(0.005)

green.spawn(work)
client.lock(name)
"""
MAIN_GREENLET_PROGRAM = """
def leave():
    try:
        with client:
            sys.exit()
    except SystemExit:
        pass

client.lock(name)
green.spawn(leave).join()
"""
WAIT_PROGRAM = """
green.spawn(lockd.run_once(name, at_least=600)(lambda: lockd.current_lock().on_lost(print)))
client.lock(name + "/held")
print(green.wait(timeout=60))
"""
BLOCKED_LOG_PROGRAM = """
import logging
class Handler(logging.Handler):
    def emit(self, record):
        if sys.argv[2] in record.getMessage():
            time.sleep(600)
logging.basicConfig(level=logging.INFO, handlers=[Handler()])
lockd._log._EXIT_TIMEOUT = 0.01
lockd._log.log.warning("early record")
client.lock(name).release()
lockd.Client(ttl=600).lock(name)
"""


class GreenExitTest(test_exit.ProgramTest):
    def test_locks_are_freed_at_death(self) -> None:
        for library, patch in PATCHES.items():
            with self.subTest(library):
                self.assert_freed_at_death(PROGRAM, before_import=patch)

    def test_interrupted_client_keeps_the_lock_of_the_main_greenlet(self) -> None:
        self.assert_freed_at_death(MAIN_GREENLET_PROGRAM, before_import=PATCHES["gevent"], closes_with_handle=True)

    def test_interrupted_client_keeps_the_locks_of_greenlets(self) -> None:
        self.assert_freed_at_death(
            PROGRAM + "with client: sys.exit()", before_import=PATCHES["gevent"], closes_with_handle=True
        )

    def test_blocked_log_handler_neither_prevents_the_exit_nor_keeps_a_lock(self) -> None:
        for library, patch in PATCHES.items():
            for record in "early record", "session ended":  # before and during the exit
                with self.subTest(library, record=record):
                    self.name += "/next"
                    self.assertEqual(self.run_program(BLOCKED_LOG_PROGRAM, record, before_import=patch), "")
                    self.wait_until_free()

    def test_open_client_does_not_keep_gevent_waiting(self) -> None:
        self.assertEqual(self.run_program(WAIT_PROGRAM, before_import=PATCHES["gevent"]), "True\n")
