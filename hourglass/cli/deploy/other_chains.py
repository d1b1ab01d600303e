"""`hourglass deploy reports` and `remote-deliveries`: results that take effect on other chains."""

from typing import Annotated

import typer

from hourglass.chain.client import EvmChain
from hourglass.chain.codec import load_contract
from hourglass.chain.config import EndpointConfig
from hourglass.chain.destination_config import OtherChainConfig
from hourglass.chain.endpoints.advice import advised
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoint
from hourglass.chain.endpoints.urls import is_endpoint, masked
from hourglass.chain.quorum_limits import DAY_S, DEFAULT_TABLE_AGE_S
from hourglass.chain.tables.operator_sets import operator_set_state
from hourglass.cli.common.arguments import address_of
from hourglass.cli.common.context import Context
from hourglass.cli.common.output import Format, Output, show_one
from hourglass.cli.common.refusals import invalid_config
from hourglass.cli.common.screen import note
from hourglass.cli.common.sending import Payer, payer_with
from hourglass.cli.deploy.limits import choose_min_stake, parse_table_age
from hourglass.extensions.delivery.contracts.consumers import require_deliveries
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.extensions.delivery.contracts.reports_port import RemoteLimits
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, OperatorSetId
from hourglass.workflow.phase_arguments import basis_points

ANSWER_S = 10.0
DELEGATED = bytes.fromhex("ef0100")
"""What the code of an account begins with that has a key, and a contract's abilities (EIP-7702)."""


async def reports(context: Context, output: Output = Format.table) -> None:
    """Let results take effect on other chains: deploys Reports, whose word operators sign for them.

    Prints the setting that names it. Then `hourglass deploy remote-deliveries` for each other chain.
    """
    payer = await context.payer()
    known = await open_reports(payer.chain, payer.network.chain)
    if known is not None:
        note(f"{context.file} names it already. Nothing was sent.")
        address, gas_used = known.address, 0
    else:
        deliveries = await require_deliveries(payer.chain, payer.network.chain)
        code = load_contract("Reports").creation(str(payer.chain.state_machine), str(deliveries.address))
        address, gas_used = await payer.deploy("Reports", code)
    show_one(
        output,
        {"reports": str(address), "state machine": str(payer.chain.state_machine), "gas used": gas_used},
    )
    if known is None:
        note(
            f"→ Add this to `chain` in {context.file}, and in the settings of every agent and aggregator: "
            f'reports: "{address}"'
        )


async def remote_deliveries(
    context: Context,
    rpc_url: Annotated[str, typer.Argument(metavar="URL", help="An endpoint of the other chain.")],
    operator_set: Annotated[int, typer.Option(min=0, help="The operator set whose signatures count there.")],
    threshold: Annotated[
        str, typer.Option(help="The share of its stake that must sign, such as 66.67%.")
    ] = "66.67%",
    avs: Annotated[str | None, typer.Option(help="The set's AVS. Default: the state machine's own.")] = None,
    min_stake: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=2**256 - 1,
            help="The contract rejects operator tables with less total stake, in the table's units. Default: half "
            "of today's stake.",
        ),
    ] = None,
    max_table_age: Annotated[
        str, typer.Option(help="The contract rejects older operator tables; at most 13d.")
    ] = f"{DEFAULT_TABLE_AGE_S // DAY_S}d",
    output: Output = Format.table,
) -> None:
    """Deploy what takes results on another chain: contracts there act on them as on this one.

    The account needs ether there. All that the contract trusts is fixed for ever: this state machine's Reports, the
    operator set, its threshold, the minimum stake, the maximum table age, and EigenLayer's verifier, which has the same
    address on every chain.
    """
    home = await context.chain()
    named = await open_reports(home, context.network.chain)
    if named is None:
        raise invalid_config(
            f"{context.file} has no `chain.reports`: `hourglass deploy reports` comes first."
        )
    share = basis_points(threshold, "--threshold")
    whose = address_of(avs) if avs else (await home.view(home.machine, home.state_machine, "avs"))[0]
    verifier, is_ecdsa = await verifier_of(home, whose, operator_set)
    state = await operator_set_state(home, OperatorSetId(whose, operator_set))
    limits = RemoteLimits(choose_min_stake(min_stake, state), parse_table_age(max_table_age))
    if (await home.head()).timestamp > (state.reference_timestamp or 0) + limits.max_table_age_s:
        note(
            "! The set's latest table is older than --max-table-age. Results wait until a new one is published."
        )
    payer = await _payer_at(context, rpc_url)
    there = payer.chain
    if there.chain_id == home.chain_id:
        raise invalid_config(f"{masked(rpc_url)} is the state machine's own chain, {home.chain_id}.")
    await require_verifier(there, verifier)
    believed = str(verifier), is_ecdsa, (str(whose), operator_set), share
    code = load_contract("RemoteDeliveriesWithLimits").creation(
        home.chain_id, str(named.address), *believed, tuple(limits)
    )
    address, gas_used = await payer.deploy("RemoteDeliveries", code)
    fields = {
        "chain id": there.chain_id,
        "deliveries": str(address),
        "operator set": f"{whose}/{operator_set}",
        "threshold": f"{share / 100:g} %",
        "min stake": str(limits.min_stake),
        "max table age": f"{limits.max_table_age_s / DAY_S:g} days",
        "gas used": gas_used,
    }
    show_one(output, fields)
    entry = f'{{chain_id: {there.chain_id}, rpc_url: "…", deliveries: "{address}"}}'
    note(f"→ Add this to `chains` in {context.file}, and in the settings of every aggregator: {entry}")


async def verifier_of(chain: EvmChain, avs: Address, number: int) -> tuple[Address, bool]:
    """The verifier that has the set's tables, and whether its keys are on secp256k1. Raises ConfigError."""
    for function, is_ecdsa in (("verifier", False), ("ecdsaVerifier", True)):
        (verifier,) = await chain.view(chain.machine, chain.state_machine, function)
        if verifier == ZERO_ADDRESS:
            continue
        (newest,) = await chain.view(
            load_contract("OperatorTable"), verifier, "latestReferenceTimestamp", (str(avs), number)
        )
        if newest:
            return verifier, is_ecdsa
    raise invalid_config(f"Operator set {number} of {avs} has no stake table on chain {chain.chain_id}.")


async def require_verifier(chain: EvmChain, verifier: Address) -> None:
    """Raises ConfigError(INVALID_CONFIG) if this chain lacks the verifier."""
    if not await chain.has_code(verifier):
        raise invalid_config(
            f"Chain {chain.chain_id} has no verifier at {verifier}: EigenLayer brings it no stake."
        )


async def _payer_at(context: Context, rpc_url: str) -> Payer:
    """The command's account, at an endpoint of any chain."""
    if not is_endpoint(rpc_url):
        raise invalid_config(
            "URL is no endpoint: write one like https://base.example.org, or an IPC socket's path."
        )
    with advised(lambda _: "Check the argument URL, and that the endpoint is up."):
        async with open_endpoint(EndpointConfig(rpc_url), ANSWER_S) as rpc:
            chain_id = await chain_id_of(rpc)
    named = OtherChainConfig(chain_id=chain_id, rpc_url=rpc_url, deliveries=str(ZERO_ADDRESS))
    remote = await context.opened(open_remote(named.settings(), monotonic=True))
    return payer_with(context.account, remote.chain, context.network, named)


async def stand_in(home: EvmChain, creator: Address, chain_id: int, named: str | None) -> Address | None:
    """The account on that chain that stands in for the workflow's creator; None if the creator has its address there.

    Raises ConfigError if that is unknown, since whoever has the address could stop what trusts it.
    """
    if named is not None:
        return address_of(named)
    code = await home.code(creator)
    if code and not code.startswith(DELEGATED):
        raise invalid_config(
            f"The workflow's creator {creator} is a contract. On chain {chain_id} its address can be somebody else's, "
            "who could have every result ignored: name an account of yours there, by --creator-there."
        )
    return None
