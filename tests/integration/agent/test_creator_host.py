"""The prototype of a host process per creator serves real calls, so its benchmark measures an active creator."""

import sys
from pathlib import Path

import pytest

from hourglass.devtools.bench import host_cost


@pytest.mark.skipif(sys.platform != "linux", reason="the sandbox needs Linux")
async def test_host_serves_a_call_that_uses_https_a_secret_and_the_chain(tmp_path: Path) -> None:
    file, config, tls = host_cost._write_creator(tmp_path)
    async with (
        host_cost._servers(tls) as (api_url, rpc_address),
        host_cost._open_host(file, f"http://{rpc_address}", config) as (perform, pid),
    ):
        size = int.from_bytes(await perform(host_cost.CALL | {"payload": api_url.encode()}), "big")
        # The echoed secret is replaced by a placeholder of another length.
        assert size == pytest.approx(host_cost.RESPONSE_BYTES, abs=100)
        assert len(host_cost._family(pid)) == 2
        memory = host_cost._memory_mib(pid)
    assert 0 < memory["private"] <= memory["proportional"] <= memory["resident"]
