"""The WebAssembly backend under the restrictions of the shipped units, on a real systemd."""

import pytest
from support.machines.systemd_machine import UNITS, booted_with_checkout

pytestmark = [pytest.mark.timeout(300)]

PRINT_BACKEND = b"""
[Service]
Type=oneshot
Restart=no
StandardOutput=truncate:/run/backend
ExecStart=
ExecStart=/opt/hourglass/bin/python3 -c "import sys; sys.modules['mclbn256'] = None; \
from hourglass.bls.signatures import default_backend; print(default_backend().name)"
"""


@pytest.mark.processes
def test_every_unit_loads_the_webassembly_build_once_the_drop_in_is_installed() -> None:
    with booted_with_checkout() as machine:

        def add_drop_in(name: str, content: bytes) -> None:
            machine.put(f"/run/systemd/system/hourglass-.service.d/{name}", content, "root")
            machine.run("systemctl", "daemon-reload")

        def load_backend(node: str) -> str:
            machine.run("systemctl", "start", f"hourglass-{node}")
            return machine.run("cat", "/run/backend")

        add_drop_in("print-backend.conf", PRINT_BACKEND)
        assert load_backend("signer") == "py_ecc"
        add_drop_in("webassembly.conf", (UNITS / "webassembly.conf").read_bytes())
        assert [load_backend(node) for node in ("agent", "aggregator", "signer")] == ["mcl-wasm"] * 3
