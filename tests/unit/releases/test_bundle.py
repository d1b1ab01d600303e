"""The bundle format, and `open_bundle` on untrusted bytes."""

import gzip
import io
import json
import random
import tarfile
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from hourglass.errors import ReleaseError
from hourglass.reasons import Reason
from hourglass.releases.archive import write_archive
from hourglass.releases.bundle import digest_of, open_bundle, pack_bundle, unpack
from hourglass.releases.limits import MAX_BUNDLE_BYTES, MAX_FILES, MAX_MANIFEST_BYTES
from hourglass.releases.manifest import MANIFEST_PATH, Dependency, Manifest, WorkflowEntry
from hourglass.workflow.rules import LATEST_RULES

MANIFEST = Manifest(
    (WorkflowEntry("prices", "workflow.py:flow"),),
    ("api.example.com",),
    ("API_KEY",),
    (Dependency("six", "1.17.0", ("ab" * 32,), "python_version >= '3'"),),
)
FILES = {"data/pairs.csv": b"ETH,USD\n", "empty": b"", "workflow.py": b"flow = 1\n"}
BUNDLE = pack_bundle(MANIFEST, FILES)


def rejection(data: bytes) -> ReleaseError:
    with pytest.raises(ReleaseError) as caught:
        open_bundle(data, digest_of(data))
    assert caught.value.detail.isascii()
    assert caught.value.detail.isprintable()
    assert len(caught.value.detail) < 500
    return caught.value


def archive(extra: Sequence[tuple[str, bytes]] = (), manifest: bytes = MANIFEST.encode()) -> bytes:
    return write_archive([(MANIFEST_PATH, manifest), *sorted([*FILES.items(), *extra])])


def test_digest_is_stable() -> None:
    # Digests are on-chain. If this one changes, published releases can no longer be rebuilt.
    assert BUNDLE.digest.hex() == "dfff9025a1979f61c9257ad890cc5a65f625950a5e6b6b943b6aa3b8af8cb0cd"


def test_bundle_round_trips_and_is_a_standard_tar_archive() -> None:
    opened = open_bundle(BUNDLE.data, BUNDLE.digest)
    assert (opened.manifest, opened.files) == (MANIFEST, FILES)
    with tarfile.open(fileobj=io.BytesIO(BUNDLE.data)) as tar:
        assert [(entry.name, entry.size) for entry in tar][1:] == [
            (path, len(data)) for path, data in FILES.items()
        ]


def test_wrong_digest_is_rejected_before_parsing() -> None:
    with pytest.raises(ReleaseError) as caught:
        open_bundle(b"garbage", BUNDLE.digest)
    assert caught.value.reason is Reason.BUNDLE_DIGEST_MISMATCH


@pytest.mark.parametrize(
    "path",
    [
        *(
            "../up.py",
            "a/../../up.py",
            "/etc/x",
            "a//b",
            "./a",
            "a/",
            "a\\b",
            "C:x",
            "a.",
            "a ",
            "a\x1b[2J",
            "a\n",
        ),
        *(
            "d/" * 10 + "f",
            "d" * 60 + "/" + "f" * 90,
            "workflow.py",
            "Workflow.py",
            "Data/other",
            "data",
            "empty/f",
        ),
        *(
            "a.pyc",
            "a.PYC",
            "__pycache__/a",
            "workflow.abi3.so",
            "libm.so.6",
            MANIFEST_PATH,
            MANIFEST_PATH.upper(),
        ),
    ],
)
def test_unsafe_path_is_rejected(path: str) -> None:
    data = archive([(path.replace("/etc", "_etc"), b"")]).replace(b"_etc", b"/etc")
    assert rejection(data).reason is Reason.BUNDLE_UNSAFE_ENTRY


@pytest.mark.parametrize(
    "kind",
    [tarfile.SYMTYPE, tarfile.LNKTYPE, tarfile.CHRTYPE, tarfile.BLKTYPE, tarfile.FIFOTYPE, tarfile.DIRTYPE],
)
def test_link_or_device_is_rejected(kind: bytes) -> None:
    entry = tarfile.TarInfo("zz")
    entry.type, entry.linkname = kind, "../outside"
    error = rejection(BUNDLE.data[:-1024] + entry.tobuf(tarfile.USTAR_FORMAT) + bytes(1024))
    assert error.reason is Reason.BUNDLE_UNSAFE_ENTRY
    assert "not a regular file" in error.detail


@pytest.mark.parametrize(
    "source",
    [
        b"# coding: utf-7\n# +AAo-import os\n",
        b"#!/usr/bin/python\n# -*- coding: unicode_escape -*-\n",
        b"# harmless\rimport os\n",
        b"name = '\xe9'\n",
    ],
)
def test_source_that_could_hide_code_from_a_diff_is_rejected(source: bytes) -> None:
    assert rejection(archive([("hidden.py", source)])).reason is Reason.BUNDLE_UNSAFE_ENTRY


NON_CANONICAL = {
    "empty": b"",
    "no entries": bytes(1024),
    "compressed": gzip.compress(BUNDLE.data),
    "truncated": BUNDLE.data[:-512],
    "padded": BUNDLE.data + bytes(512),
    "concatenated": BUNDLE.data * 2,
    "executable": BUNDLE.data.replace(b"0000644", b"0000755"),
    "data in padding": BUNDLE.data.replace(b"flow = 1\n\0", b"flow = 1\n!"),
    "unsorted": write_archive([(MANIFEST_PATH, MANIFEST.encode()), *reversed(FILES.items())]),
    "no manifest": write_archive(FILES.items()),
    "size past the end": archive([("zz", bytes(2048))])[:-1024],
}


@pytest.mark.parametrize("case", NON_CANONICAL)
def test_non_canonical_archive_is_rejected(case: str) -> None:
    assert rejection(NON_CANONICAL[case]).reason is Reason.BUNDLE_CORRUPT


def test_limits_are_exact() -> None:
    many = [(f"f{index}", b"") for index in range(MAX_FILES - len(FILES))]
    room = MAX_BUNDLE_BYTES - len(archive([("big", b"")]))
    assert len(pack_bundle(MANIFEST, FILES | dict(many)).files) == MAX_FILES
    assert len(pack_bundle(MANIFEST, FILES | {"big": bytes(room)}).data) == MAX_BUNDLE_BYTES
    for data in (
        archive([*many, ("one-more", b"")]),
        archive([("big", bytes(room + 1))]),
        archive(manifest=b" " * (MAX_MANIFEST_BYTES + 1)),
    ):
        assert rejection(data).reason is Reason.BUNDLE_TOO_LARGE


def edited(**fields: Any) -> bytes:
    return json.dumps(json.loads(MANIFEST.encode()) | fields, sort_keys=True, separators=(",", ":")).encode()


def with_dependency(**fields: Any) -> bytes:
    return edited(dependencies=[json.loads(MANIFEST.encode())["dependencies"][0] | fields])


INVALID_MANIFESTS = [
    *(b"", b"[]", b"[" * 100_000, b'{"format":' + b"9" * 5000 + b"}", MANIFEST.encode() + b"\n"),
    MANIFEST.encode().replace(b'"hosts":', b'"hosts":[],"hosts":'),
    *(edited(extra=1), edited(format=True), edited(format=0), edited(workflows=[]), edited(hosts="ab")),
    *(
        edited(hosts=hosts)
        for hosts in (["b.com", "a.com"], ["a.com"] * 2, ["a.com/x"], ["A.com"], ["*"], [1])
    ),
    edited(hosts=[f"h{index:03}.com" for index in range(257)]),
    edited(secrets=["../KEY"]),
    *(
        edited(workflows=[{"name": name, "spec": "workflow.py"}])
        for name in ("\x1b[2J", "\u202e", "\ud800", "")
    ),
    *(
        edited(workflows=[{"name": "a", "spec": spec}])
        for spec in ("missing.py", "os:path", "workflow.py:a b")
    ),
    *(with_dependency(name=name) for name in ("--index-url", "../six", "Six", "six\n")),
    *(with_dependency(version=version) for version in ("1.*", "1 --pre", "")),
    *(with_dependency(hashes=hashes) for hashes in ([], ["ab"], None)),
    with_dependency(marker="\n-e ."),
]


@pytest.mark.parametrize("manifest", INVALID_MANIFESTS, ids=range(len(INVALID_MANIFESTS)))
def test_invalid_manifest_is_rejected(manifest: bytes) -> None:
    assert rejection(archive(manifest=manifest)).reason is Reason.MANIFEST_INVALID


def test_workflow_outside_the_bundle_is_rejected() -> None:
    manifest = edited(workflows=[{"name": "a", "spec": "../workflow.py"}])
    assert rejection(archive(manifest=manifest)).reason is Reason.BUNDLE_UNSAFE_ENTRY


def test_newer_format_asks_for_an_upgrade() -> None:
    assert rejection(archive(manifest=b'{"format":4}')).reason is Reason.BUNDLE_FORMAT_UNSUPPORTED


def test_newer_rules_ask_for_an_upgrade() -> None:
    manifest = edited(format=3, rules=LATEST_RULES + 1)
    assert rejection(archive(manifest=manifest)).reason is Reason.BUNDLE_FORMAT_UNSUPPORTED


@pytest.mark.parametrize(
    "changes",
    [{"format": 3}, {"format": 2, "rules": 2}, {"rules": 1}]
    + [{"format": 3, "rules": rules} for rules in (0, -1, True, "2", 2.0, None, [2])],
)
def test_only_format_3_has_rules_and_they_have_one_spelling(changes) -> None:
    assert rejection(archive(manifest=edited(**changes))).reason is Reason.MANIFEST_INVALID


def mutated(rng: random.Random, data: bytes) -> bytes:
    start = rng.randrange(len(data))
    token = rng.choice(
        [b"", b"/", b"..", b"\0", b'"', b"[]", b"{}", b"null", b"7", b"A", b".pyc", rng.randbytes(1)]
    )
    return data[:start] + token + data[start + rng.choice([0, len(token), len(token), 512]) :]


def test_fuzzed_bundle_is_rejected_with_a_reason_or_is_canonical() -> None:
    rng, outcomes = random.Random(46), Counter[Reason | None]()
    for _ in range(1500):
        path = mutated(rng, b"data/pairs.csv").decode("ascii", "ignore")
        for data in (
            mutated(rng, BUNDLE.data),
            archive(manifest=mutated(rng, MANIFEST.encode())),
            archive([(path, b"x")]),
        ):
            try:
                bundle = open_bundle(data, digest_of(data))
            except ReleaseError as error:
                assert error.detail.isprintable()
                outcomes[error.reason] += 1
                continue
            outcomes[None] += 1
            assert pack_bundle(bundle.manifest, bundle.files).data == data
            with tarfile.open(fileobj=io.BytesIO(data)) as tar:
                assert tar.getnames() == [MANIFEST_PATH, *bundle.files]
    for outcome in (None, Reason.BUNDLE_CORRUPT, Reason.BUNDLE_UNSAFE_ENTRY, Reason.MANIFEST_INVALID):
        assert outcomes[outcome] > 100


def test_unpack_writes_every_file_and_never_overwrites(tmp_path: Path) -> None:
    folder = tmp_path / "code"
    unpack(BUNDLE, folder)
    with pytest.raises(OSError, match="not empty"):
        unpack(pack_bundle(MANIFEST, {"workflow.py": b"other"}), folder)
    found = {str(file.relative_to(folder)): file.read_bytes() for file in folder.rglob("*") if file.is_file()}
    assert found == FILES
    assert list(tmp_path.iterdir()) == [folder]
