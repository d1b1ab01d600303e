"""`hourglass deploy remote-deliveries`: deploys the contract that delivers results on a destination chain."""

from typing import Annotated

import typer

from hourglass.chain.config import EndpointConfig, OtherChainConfig
from hourglass.chain.endpoints.advice import with_error_advice
from hourglass.chain.endpoints.opening import chain_id_of, open_endpoint
from hourglass.chain.endpoints.urls import RPC_URL
from hourglass.chain.quorum_limits import DAY_S, DEFAULT_TABLE_AGE_S
from hourglass.cli.common.arguments import (
    parse_address_argument,
)
from hourglass.cli.common.context import AccountContext, Context
from hourglass.cli.common.screen import print_note
from hourglass.cli.common.sending import create_payer
from hourglass.extensions.delivery.contracts.remote_deliveries import open_remote_deliveries
from hourglass.extensions.delivery.contracts.reports import open_reports
from hourglass.operations.deploying.remote_deliveries import choose_remote_trust, deploy_remote_deliveries
from hourglass.operations.payer import Payer
from hourglass.settings.usage_errors import invalid_config_error
from hourglass.workflow.identifiers import ZERO_ADDRESS, OperatorSetId
from hourglass.workflow.percentages import parse_threshold

RPC_TIMEOUT_S = 10.0


async def remote_deliveries(
    context: AccountContext,
    rpc_url: Annotated[str, typer.Argument(metavar="URL", help="An RPC endpoint of the destination chain.")],
    operator_set: Annotated[
        int, typer.Option(min=0, help="The operator set whose signatures the contract accepts.")
    ],
    threshold: Annotated[
        str, typer.Option(help="The share of the operator set's stake that must sign, such as 66.67%.")
    ] = "66.67%",
    avs: Annotated[
        str | None, typer.Option(help="The operator set's AVS. Default: the state machine's AVS.")
    ] = None,
    min_stake: Annotated[
        int | None,
        typer.Option(
            min=1,
            max=2**256 - 1,
            help="The contract rejects operator tables with less total stake, in the table's units. "
            "Default: half of the current stake.",
        ),
    ] = None,
    max_table_age: Annotated[
        str, typer.Option(help="The maximum age of an operator table that the contract accepts; at most 13d.")
    ] = f"{DEFAULT_TABLE_AGE_S // DAY_S}d",
) -> None:
    """Deploy the contract that delivers results to consumer contracts on a destination chain.

    The account needs ether on the destination chain. These trust parameters are immutable: this state machine's Reports
    contract, the operator set, the threshold, the minimum stake, the maximum table age, and EigenLayer's certificate
    verifier, which has the same address on every chain.
    """
    source_chain = await context.chain()
    reports_contract = await open_reports(source_chain, context.network.chain)
    if reports_contract is None:
        raise invalid_config_error(
            f"{context.network_file_path} has no `chain.reports`: run `hourglass deploy reports` first."
        )
    threshold_bps = parse_threshold(threshold, "--threshold")
    avs_address = (
        parse_address_argument(avs)
        if avs
        else (await source_chain.view(source_chain.machine, source_chain.state_machine, "avs"))[0]
    )
    key = OperatorSetId(avs_address, operator_set)
    trust = await choose_remote_trust(
        source_chain, reports_contract.address, key, threshold_bps, min_stake, max_table_age, context.progress
    )
    payer = await _connect_payer(context, rpc_url)
    deployed = await deploy_remote_deliveries(payer, trust, rpc_url)
    fields = {
        "chain id": payer.chain.chain_id,
        "deliveries": str(deployed.address),
        "operator set": f"{avs_address}/{operator_set}",
        "threshold": f"{threshold_bps / 100:g} %",
        "min stake": str(trust.limits.min_stake),
        "max table age": f"{trust.limits.max_table_age_s / DAY_S:g} days",
        "gas used": deployed.gas_used,
    }
    context.show_record(fields)
    entry = f'{{chain_id: {payer.chain.chain_id}, rpc_url: "…", deliveries: "{deployed.address}"}}'
    print_note(
        f"→ Add this to `chains` in {context.network_file_path}, and in the settings of every aggregator: {entry}"
    )


async def _connect_payer(context: Context, rpc_url: str) -> Payer:
    """Connect the command's account to an RPC endpoint, which may serve any chain."""
    RPC_URL.require(rpc_url, "URL is not a valid RPC endpoint")
    with with_error_advice(lambda _: "Check the URL argument, and that the endpoint is up."):
        async with open_endpoint(EndpointConfig(rpc_url), RPC_TIMEOUT_S) as rpc:
            chain_id = await chain_id_of(rpc)
    chain_config = OtherChainConfig(chain_id=chain_id, rpc_url=rpc_url, deliveries=str(ZERO_ADDRESS))
    remote = await context.enter_resource(
        open_remote_deliveries(chain_config.to_chain_config(), monotonic=True)
    )
    return create_payer(context.account, remote.chain, context.network, context.progress, chain_config)
