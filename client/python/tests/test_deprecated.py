"""Tests that the deprecated names from version 0.2.0 still work."""

import lockd
from lockd import errors, wire
from tests.support import NODE, TIMEOUT, ClientTest

ALIASES = {
    lockd: {"Acquiring": "PendingLock", "HANDED_ON": "HANDED_OVER", "Refused": "Rejected"},
    errors: {"Refused": "Rejected", "refusal": "error_for_code"},
    wire: {
        "BODY_MAX": "MAX_BODY_SIZE",
        "ELSEWHERE": "FAILOVER_CODES",
        "ENTRIES_MAX": "MAX_ENTRIES",
        "FRAME_MAX": "MAX_FRAME_SIZE",
        "HANDED_ON": "HANDED_OVER",
        "KEEPALIVE_ANSWER": "KEEPALIVE_RESPONSE",
        "NOBODY": "NO_ID",
        "REPEAT": "RETRYABLE_CODES",
        "Refused": "Rejected",
        "SEEN_MAX": "MAX_SEEN",
    },
    lockd.session: {"Refused": "Rejected"},
}


class DeprecatedNamesTest(ClientTest):
    def test_module_attributes(self) -> None:
        for module, aliases in ALIASES.items():
            for old, new in aliases.items():
                with self.subTest(f"{module.__name__}.{old}"):
                    self.assertIs(getattr(module, old), getattr(module, new))

    def test_old_exception_name_catches_errors(self) -> None:
        self.other.lock(self.name)
        with self.assertRaises(lockd.Refused) as caught:
            self.client.lock(self.name, wait=0)
        self.assertEqual(caught.exception.code, 5)
        self.assertIn(f"{self.name}: held", caught.exception.text)

    def test_hold_attributes(self) -> None:
        with lockd.Session([NODE], ttl=TIMEOUT) as session:
            first = session.lease(self.name, ttl=600)
            second = session.take(first, ttl=600)
        self.assertEqual((second.how_previous, second.token_previous), (lockd.HANDED_ON, first.token))

    def test_get_accepts_old_keyword(self) -> None:
        for _ in range(3):
            self.client.lock(self.name, shared=True)
        with lockd.Session([NODE], ttl=TIMEOUT) as session:
            for lock in (session.get(self.name, most=2), session.get(self.name, limit=2), session.get(self.name, 2)):
                assert lock
                self.assertEqual(len(lock["holders"]), 2)
