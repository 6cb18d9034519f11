"""Tests for the end of a process that uses gevent or eventlet. See also green_cases.py."""

from tests import test_exit

PATCHES = {
    "gevent": "import gevent as green, gevent.monkey; gevent.monkey.patch_all()",
    "eventlet": "import eventlet as green; green.monkey_patch()",
}
PROGRAM = """
def work():
    with client.lock(name + "/greenlet"):
        entered.append(True)
        while True:
            green.sleep(0)
            if not main.held:
                os._exit(9)

entered, main = [], client.lock(name + "/main")
green.spawn(work)
while not entered:
    green.sleep(0.005)
"""


class GreenExitTest(test_exit.ProgramTest):
    def test_lock_of_a_live_greenlet_is_kept(self) -> None:
        for library, patch in PATCHES.items():
            with self.subTest(library):
                self.name += library
                self.assertEqual(self.run_program(PROGRAM, before_import=patch), "")
                self.assertEqual(self.held("/greenlet", "/main"), [True, False])
