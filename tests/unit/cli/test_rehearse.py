"""`avs rehearse` prepares the machine as the other local networks do."""

from unittest.mock import AsyncMock, Mock

import pytest

from hourglass.cli.avs.rehearse import rehearse


def test_the_bls_library_is_installed_before_the_chains_start(tmp_path, monkeypatch):
    monkeypatch.setattr("hourglass.localnet.bls_installation.install_missing_bls_library", install := Mock())
    monkeypatch.setattr("hourglass.cli.common.missing_sandbox.waive_missing_sandbox", AsyncMock())
    monkeypatch.setattr("hourglass.localnet.rehearsal.start_rehearsal", Mock(side_effect=InterruptedError))
    with pytest.raises(InterruptedError):
        rehearse(tmp_path)
    install.assert_called_once_with()
