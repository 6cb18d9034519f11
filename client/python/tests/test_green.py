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
IDLE_PROGRAM = """
finished = green.spawn(client.lock, name + "/finished")
client.lock(name).on_lost(print)
while not finished.dead:
    green.sleep(0.005)
"""
FROZEN_PROGRAM = PROGRAM + "import gc; gc.freeze()"
MAIN_GREENLET_PROGRAM = """
def leave():
    try:
        with client:
            sys.exit()
    except SystemExit:
        os._exit(0)

client.lock(name)
green.spawn(leave)
green.sleep(600)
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
client.lock(name, shared=2)
"""


class GreenExitTest(test_exit.ProgramTest):
    def test_locks_are_kept_only_while_a_greenlet_is_alive(self) -> None:
        for library, patch in PATCHES.items():
            for program, held in (PROGRAM, True), (IDLE_PROGRAM, False):
                with self.subTest(library, held=held):
                    self.name += "/next"
                    self.assertEqual(self.run_program(program, before_import=patch), "")
                    self.assertEqual(self.held(), [held])

    def test_frozen_and_main_greenlets_keep_the_locks(self) -> None:
        for program in FROZEN_PROGRAM, MAIN_GREENLET_PROGRAM:
            with self.subTest(program):
                self.name += "/next"
                self.assertEqual(self.run_program(program, before_import=PATCHES["gevent"]), "")
                self.assertEqual(self.held(), [True])

    def test_blocked_log_handler_neither_prevents_the_exit_nor_keeps_a_lock(self) -> None:
        for library, patch in PATCHES.items():
            for record in "treating shared=2", "session ended":  # before and during the exit
                with self.subTest(library, record=record):
                    self.name += "/next"
                    self.assertEqual(self.run_program(BLOCKED_LOG_PROGRAM, record, before_import=patch), "")
                    self.assertEqual(self.held(), [False])

    def test_open_client_does_not_keep_gevent_waiting(self) -> None:
        self.assertEqual(self.run_program(WAIT_PROGRAM, before_import=PATCHES["gevent"]), "True\n")
