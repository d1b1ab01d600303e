"""`hourglass avs rehearse`: runs empty local chains on which a launch can be tried."""

import asyncio
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from hourglass.cli.avs.init import Draft
from hourglass.cli.common.arguments import duration_option
from hourglass.cli.common.local_shutdown import run_local_network
from hourglass.cli.common.screen import out, print_note
from hourglass.settings.usage_errors import invalid_config_error

if TYPE_CHECKING:
    from hourglass.localnet.rehearsal import Rehearsal

ACCOUNTS = ("deployer", "owner", "guardian", "aggregator", *(f"operator-{number}" for number in range(1, 6)))
"""The names of anvil's accounts, after the first, which deploys the mocks."""
OWNERS_ACCOUNTS = ("deployer", "owner")
FOLDERS = {"aggregator": "aggregator-1"}
"""The folders that are not named like their accounts."""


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
    chains: Annotated[
        int,
        typer.Option(
            min=1,
            max=2,
            help="The number of chains in the AVS file. The second is a destination chain with the OP Stack's rules.",
        ),
    ] = 2,
) -> None:
    """Run two local chains with only stand-ins for EigenLayer, until Ctrl-C, to rehearse a launch.

    Writes the owner's AVS file and keys, and a folder with a funded key for each other party: an author, a guardian, an
    arbiter, a payer, two aggregators and five operators. The chains, the bus and the aggregators get free ports.
    Each operator has 100 ether of stake. The AVS keeps its own operator tables. If you set `tables: eigenlayer` before
    the launch, the rehearsal transports them weekly, and after a join, an exit or a slash.
    The source chain has Ethereum's block time and confirmations. The destination chain mines a block every 2 s.
    """
    if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
        raise invalid_config_error(f"{folder} is not an empty folder: delete it, or name another folder.")
    run_local_network(_run(folder.absolute(), block_time, has_destination=chains > 1))


async def _run(folder: Path, block_s: float, *, has_destination: bool) -> None:
    from hourglass.cli.common.missing_sandbox import waive_missing_sandbox
    from hourglass.localnet.bls_installation import install_missing_bls_library
    from hourglass.localnet.full_node import serve_full_node
    from hourglass.localnet.rehearsal import start_rehearsal

    await asyncio.to_thread(install_missing_bls_library)
    await waive_missing_sandbox()
    print_note("Starting two local chains …")
    async with (
        start_rehearsal() as rehearsal,
        serve_full_node(rehearsal.chains[0].rpc, str(rehearsal.addresses.cross_chain_registry)) as full_node,
    ):
        await write_rehearsal_files(folder, rehearsal, has_destination=has_destination)
        for chain in rehearsal.chains:
            out.print(f"  chain {chain.chain_id}  {chain.rpc_url}")
        out.print(f"  full node    {full_node}  (the first chain, without old state)", soft_wrap=True)
        out.print(f"  AVS file     {folder / 'avs.yaml'}", soft_wrap=True)
        out.print(
            f"The chains are running. In another terminal, run `hourglass avs plan` in {folder}.",
            soft_wrap=True,
        )
        await rehearsal.keep_running(print_note, block_s)


async def write_rehearsal_files(
    folder: Path, rehearsal: Rehearsal, *, has_destination: bool, has_own_tables: bool = True
) -> Draft:
    """Write each party's key, and the AVS file, to an absolute folder. Return the file's values. Raises ConfigError."""
    from hourglass.avs.file_writing import write_text
    from hourglass.localnet.nats_server import free_port
    from hourglass.localnet.rehearsal import MORE_ACCOUNTS, STRATEGY

    accounts = dict(zip(ACCOUNTS, rehearsal.chains[0].accounts[1:], strict=True)) | MORE_ACCOUNTS
    for name, account in accounts.items():
        file = (
            Path(f"{name}.key") if name in OWNERS_ACCOUNTS else Path(FOLDERS.get(name, name), "account.key")
        )
        write_text(folder / file, account.secret.hex(), is_secret=True)
        # Scripts written for 0.6.0 find these keys next to the AVS file.
        if name in (*ACCOUNTS, "arbiter") and not (link := folder / f"{name}.key").exists():
            link.symlink_to(file)
    addresses = {name: str(account.address) for name, account in accounts.items()}
    aggregators = [addresses["aggregator"], addresses["aggregator-2"]]
    source, destination = map(rehearsal.chain_settings, rehearsal.chains)
    draft = Draft(
        source,
        destination,
        str(STRATEGY),
        addresses["owner"],
        addresses["guardian"],
        operators=[address for name, address in addresses.items() if name.startswith("operator")],
        aggregators=aggregators,
        aggregator_urls={address: f"http://127.0.0.1:{await free_port()}" for address in aggregators},
        creators=[addresses["author"], addresses["owner"]],
        key=str(folder / "deployer.key"),
        delay="30s",
        arbiter=addresses["arbiter"],
        veto_window="5m",
        bus=f"tls://127.0.0.1:{await free_port()}",
        bus_folder=str(folder / "bus"),
        has_destination=has_destination,
        has_own_tables=has_own_tables,
    )
    write_text(folder / "avs.yaml", draft.text())
    return draft
