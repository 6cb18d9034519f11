"""Tests for the identity, the program name, and the details of holders and breaks."""

from __future__ import annotations

import copy
import os
import pickle
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from unittest import mock

import lockd
from lockd import _identity, wire
from lockd._views import Metadata, read_metadata
from tests.support import TIMEOUT, ClientTest, read_holder

PRINT_PROGRAM = "import lockd._identity as i; print(i.default_program())"
CONTAINER = "pid:[4026532001]"


class IdentityTest(ClientTest):
    def test_suffix_depends_on_the_pid_and_its_namespace(self) -> None:
        for platform, pid, namespace, suffix in (
            ("linux", 7, "pid:[4026531836]", ""),
            ("linux", 1, "pid:[4026531836]", "-[0-9a-f]{6}"),
            ("linux", 7, CONTAINER, "-[0-9a-f]{6}"),
            ("linux", 7, FileNotFoundError(), "-[0-9a-f]{6}"),
            ("darwin", 7, FileNotFoundError(), ""),
        ):
            with (
                self.subTest((platform, pid, namespace)),
                mock.patch.dict(_identity._suffixes, clear=True),
                mock.patch.object(sys, "platform", platform),
                mock.patch.object(os, "getpid", return_value=pid),
                mock.patch.object(os, "readlink", side_effect=[namespace]),
                mock.patch.object(socket, "gethostname", return_value="web"),
            ):
                self.assertRegex(identity := _identity.default_identity(), f"^web:{pid}{suffix}$")
                self.assertEqual(_identity.default_identity(), identity)

    def test_forked_child_has_its_own_default_identity(self) -> None:
        with (
            mock.patch.dict(_identity._suffixes, clear=True),
            mock.patch.object(_identity, "_may_be_container", return_value=True),
        ):
            self.client.lock(self.name, shared=True)
            if (child := os.fork()) == 0:
                try:
                    self.client.lock(self.name, shared=True)
                finally:
                    os._exit(0)
            os.waitpid(child, 0)
        first, second = self.other.holders(self.name)
        self.assertRegex(first.identity, f":{os.getpid()}-")
        self.assertRegex(second.identity, f":{child}-")
        self.assertNotEqual(first.identity[-6:], second.identity[-6:])

    def test_client_uses_the_variable_and_the_program(self) -> None:
        with mock.patch.dict(os.environ, LOCKD_IDENTITY="web-1"), lockd.Client(program="billing") as client:
            client.lock(self.name)
            (holder,) = self.other.holders(self.name)
        self.assertEqual((holder.identity, holder.program), ("web-1", "billing"))

    def test_public_session_id_matches_the_holder(self) -> None:
        self.client.lock(self.name)
        session = self.client._worker.engine.current_session
        assert session
        self.assertEqual(read_holder(self.other, self.name).session, [session.public_id, session.ref.log_index])

    def test_invalid_arguments(self) -> None:
        self.assertRaisesRegex(lockd.Invalid, "identity must be a str", lockd.Client, identity=7)
        self.assertRaisesRegex(lockd.Invalid, "program .* UTF-8", lockd.Client, program="\udcff")
        self.assertRaisesRegex(lockd.Invalid, "1024 bytes", lockd.Client, identity="x" * 1025)

    def test_program_never_contains_code_or_arguments(self) -> None:
        interpreter = os.path.basename(sys.executable)
        with tempfile.TemporaryDirectory() as directory:
            package = Path(directory, "jobs")
            package.mkdir()
            for file in ("__main__.py", "nightly.py"):
                (package / file).write_text(PRINT_PROGRAM)
            for arguments, want in (
                ([str(package / "nightly.py")], "nightly.py"),
                (["-m", "jobs.nightly"], "jobs.nightly"),
                (["-m", "jobs"], "jobs"),
                ([f"{package}/"], "jobs"),
                (["-c", PRINT_PROGRAM], interpreter),
                (["-"], interpreter),
            ):
                output = subprocess.check_output(
                    [sys.executable, "-B", *arguments, "secret"],
                    input=PRINT_PROGRAM,
                    text=True,
                    env=os.environ | {"PYTHONPATH": os.pathsep.join([os.getcwd(), directory])},
                    timeout=TIMEOUT,
                )
                self.assertEqual(output.strip(), want, arguments)

    def test_default_program_fits_the_protocol(self) -> None:
        with mock.patch.dict(sys.modules, __main__=mock.Mock(__spec__=None, __file__="/bin/\udcff" + "é" * 200)):
            self.assertEqual(_identity.default_program(), "?" + "é" * 127)


class DetailsTest(ClientTest):
    def test_reads_of_the_same_hold_are_equal(self) -> None:
        with self.other.watch(self.name) as events:
            self.client.lock(self.name)
            event = next(events)
        (holder,) = self.other.holders(self.name, liveness=True)
        with self.other.observe(self.name) as leaders:
            self.assertEqual({self.other.leader(self.name), next(leaders)}, {holder})
        self.assertEqual((holder.program, event.program), ("unittest", "unittest"))
        self.assertEqual(vars(pickle.loads(pickle.dumps(holder))), vars(holder))

    def test_leader_has_liveness_only_on_request(self) -> None:
        self.client.lease(self.name, ttl=600)
        plain, detailed = self.other.leader(self.name), self.other.leader(self.name, liveness=True)
        assert plain and detailed and detailed.liveness
        self.assertEqual((plain.liveness, detailed.liveness.state), (None, "lease"))

    def test_broken_keeps_its_arguments_and_account(self) -> None:
        error = lockd.Broken("alice", "stuck", "ops")
        for clone in (copy.copy(error), pickle.loads(pickle.dumps(error))):
            self.assertEqual((clone.args, clone.account), (("alice", "stuck"), "ops"))
        self.assertEqual(str(error), "hold broken by alice (authenticated as ops): stuck")

    def test_not_acquired_names_the_holder(self) -> None:
        identity = 'web "é"\\\n\x1b\u202e'
        with lockd.Client(identity=identity, timeout=TIMEOUT) as client, client.lock(self.name):
            for wait, prefix in (0, ""), (0.01, "timed out, "):
                with self.assertRaises(lockd.NotAcquired) as caught:
                    self.other.lock(self.name, wait=wait)
                error = pickle.loads(pickle.dumps(caught.exception))
                self.assertEqual(error.holder, identity)
                self.assertEqual(error.text, rf'{self.name}: {prefix}held by "web \"é\"\\\n\x1b\u202e"')
        self.assertIsNone(lockd.NotAcquired(5).holder)

    def test_malformed_metadata(self) -> None:
        for trace, program in ((b"short", 7), (bytes(25), None), ("text", [])):
            self.assertEqual(read_metadata(wire.pack(["me", "web", 1, trace, program, 0])), Metadata("me", "web", 1))
        for metadata in (b"\xc1", wire.pack(["me"]), None):
            self.assertEqual(read_metadata(metadata), Metadata())
