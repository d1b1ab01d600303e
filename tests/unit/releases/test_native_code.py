"""A bundle holds no native code, whatever the file's name."""

import pytest

from hourglass.errors import ReleaseError
from hourglass.releases.bundle import pack_bundle
from hourglass.releases.manifest import Manifest, WorkflowEntry


def test_elf_file_is_rejected_under_any_name() -> None:
    manifest = Manifest((WorkflowEntry("sample", "workflow.py"),), (), (), ())
    with pytest.raises(ReleaseError, match=r"data\.bin.* is compiled code"):
        pack_bundle(manifest, {"workflow.py": b"", "data.bin": b"\x7fELF\x02"})
