"""`hourglass avs rehearse`: runs empty local chains on which a launch can be tried."""

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.avs.init import Draft
from hourglass.cli.common.duration_options import duration_option
from hourglass.cli.common.screen import out, print_note
from hourglass.cli.common.signals import run_until_signal
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.testing.rehearsal import Rehearsal

ACCOUNTS = ("deployer", "owner", "guardian", "aggregator", *(f"operator-{number}" for number in range(1, 6)))
"""The names of anvil's accounts, after the first, which transports the tables."""


def rehearse(
    folder: Annotated[
        Path, typer.Argument(help="A new or empty folder for the AVS file and the keys.")
    ] = Path("rehearsal"),
    block_time: Annotated[
        float,
        duration_option(
            max=60,
            help="The source chain's block time in seconds, by default Ethereum's. 0 mines each transaction at once, "
            "which is faster but hides timeouts that are too short.",
        ),
    ] = 12,
) -> None:
    """Run two local chains with only stand-ins for EigenLayer, until Ctrl-C, to rehearse a launch.

    Writes an AVS file for these chains, and funded keys for a deployer, an owner, a guardian, an arbiter, an
    aggregator and five operators. Each operator has 100 ether of stake, and tables follow changes within a block.
    The chains have the block times of Ethereum and Base, and agents wait for the same confirmations as there.
    """
    if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
        raise invalid_config_error(f"{folder} is not an empty folder: delete it, or name another folder.")
    asyncio.run(run_until_signal(_run(folder, block_time)))


async def _run(folder: Path, block_s: float) -> None:
    from hourglass.testing.rehearsal import start_rehearsal

    print_note("Starting two local chains …")
    async with start_rehearsal() as rehearsal:
        file = write_rehearsal_files(folder, rehearsal)
        for chain in rehearsal.chains:
            out.print(f"  chain {chain.chain_id}  {chain.rpc_url}")
        out.print(f"  AVS file     {file}", soft_wrap=True)
        out.print(
            f"The chains are running. In another terminal, run `hourglass avs plan` in {folder}.",
            soft_wrap=True,
        )
        await rehearsal.keep_running(print_note, block_s)


def write_rehearsal_files(folder: Path, rehearsal: "Rehearsal") -> Path:
    """Write the keys and an AVS file for the rehearsal's chains, and return the AVS file's path."""
    from hourglass.cli.avs.outputs import write_text
    from hourglass.testing.rehearsal import ARBITER, STRATEGY

    accounts = dict(zip(ACCOUNTS, rehearsal.chains[0].accounts[1:], strict=True)) | {"arbiter": ARBITER}
    for name, account in accounts.items():
        write_text(folder / f"{name}.key", account.secret.hex(), is_secret=True)
    addresses = {name: str(account.address) for name, account in accounts.items()}
    source, destination = map(rehearsal.chain_settings, rehearsal.chains)
    draft = Draft(
        source,
        destination,
        str(STRATEGY),
        addresses["owner"],
        addresses["guardian"],
        operators=[address for name, address in addresses.items() if name.startswith("operator")],
        aggregators=[addresses["aggregator"]],
        key=str((folder / "deployer.key").resolve()),
        delay="30s",
        arbiter=addresses["arbiter"],
        veto_window="5m",
        bus="tls://127.0.0.1:4222",
    )
    write_text(folder / "avs.yaml", draft.text())
    return folder / "avs.yaml"
