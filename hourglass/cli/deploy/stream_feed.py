"""`hourglass deploy stream-feed`: a price feed whose values whoever needs them brings along."""

from typing import Annotated

import typer

from hourglass.chain.codec import load_contract
from hourglass.cli.arguments import (
    DeployOnChain,
    FeedDescription,
    RegisteredWorkflowArgument,
    StreamInput,
    StreamOption,
    hexadecimal,
    payload_of,
    phase_of,
)
from hourglass.cli.context import Context
from hourglass.cli.deploy.other_chains import require_verifier, verifier_of
from hourglass.cli.output import Format, Output, show_one
from hourglass.cli.refusals import invalid_config
from hourglass.keccak import keccak
from hourglass.workflow.definition import WorkflowDefinition
from hourglass.workflow.identifiers import WORD_BYTES, PhaseIndex

TABLE_OVERLAP_S = 8 * 86_400
"""EigenLayer brings a new table each week."""


async def stream_feed(
    context: Context,
    workflow: RegisteredWorkflowArgument,
    phase: StreamOption = None,
    decimals: Annotated[
        int, typer.Option(min=0, max=255, help="How many digits of the value are decimals.")
    ] = 8,
    description: FeedDescription = "",
    price_id: Annotated[
        str,
        typer.Option(help="The id by which readers of Pyth's contract ask for it. Default: 32 zero bytes."),
    ] = "",
    max_age: Annotated[
        int, typer.Option(min=1, max=2**32 - 1, help="The oldest value that it takes, in seconds.")
    ] = 60,
    payload: StreamInput = "",
    on_chain: DeployOnChain = None,
    output: Output = Format.table,
) -> None:
    """Deploy a price feed for a stream: whoever needs a new value brings it, and pays its gas.

    Contracts read it like Chainlink's feeds and Pyth's contract. All that it trusts is fixed for ever: creator, name
    and phase, the payload, the operator set, its threshold, and EigenLayer's verifier.
    """
    home = await context.chain()
    found = await context.workflow(workflow)
    index = stream_in(found.definition, phase)
    one, operator_set = found.definition.phases[index], found.operator_set(index)
    if not one.consensus_threshold:
        raise invalid_config(f"Any operator alone may decide {one.name!r}: give the phase a threshold.")
    verifier, is_ecdsa = await verifier_of(home, operator_set.avs, operator_set.number)
    raw_id = hexadecimal(price_id)
    if raw_id is None or len(raw_id) not in (0, WORD_BYTES):
        raise invalid_config(f"--price-id {price_id}: an id is 0x and 64 hexadecimal digits.")
    payer = await context.payer(on_chain)
    await require_verifier(payer.chain, verifier)
    source = (
        home.chain_id,
        str(home.state_machine),
        str(found.creator),
        keccak(found.definition.name.encode("utf-8")),
        index,
        keccak(payload_of(payload)),
        (str(operator_set.avs), operator_set.number),
        str(verifier),
        is_ecdsa,
        one.consensus_threshold,
        TABLE_OVERLAP_S,
    )
    rest = found.version, max_age, decimals, raw_id or bytes(WORD_BYTES), description or found.definition.name
    address, gas_used = await payer.deploy("StreamFeed", load_contract("StreamFeed").creation(source, *rest))
    fields = {
        "contract": "StreamFeed",
        "feed": str(address),
        "workflow": found.definition.name,
        "creator": str(found.creator),
        "phase": one.name,
        "chain id": payer.chain.chain_id,
        "gas used": gas_used,
    }
    show_one(output, fields)


def stream_in(definition: WorkflowDefinition, named: str | None) -> PhaseIndex:
    """The phase that keeps the latest value. Raises ConfigError if there is none of this name, or more than one."""
    streams = [PhaseIndex(index) for index, one in enumerate(definition.phases) if one.is_stream]
    if named is not None:
        index = phase_of(definition, named)
        streams = [one for one in streams if one == index]
    if len(streams) == 1:
        return streams[0]
    if streams:
        names = ", ".join(definition.phases[one].name for one in streams)
        raise invalid_config(f"{definition.name!r} has several streams: choose one by --phase: {names}.")
    which = f"Phase {named!r}" if named else f"No phase of {definition.name!r}"
    raise invalid_config(f'{which} is {"no" if named else "a"} stream: that takes `keep="latest"`.')
