"""Sends handovers that keys sign without their agents, and connects commands' clients to `HandoverChains`."""

from contextlib import AsyncExitStack, asynccontextmanager

from support.chain.handover_chains import DESTINATION_ID, OPERATORS, STAKE_ETHER, derive_account
from support.chain.own_verifiers import REPORTS, build_table, certify_by
from support.chain.transactions import transact

from hourglass.chain.client import EvmChain
from hourglass.chain.config import ChainConfig, ConnectionConfig
from hourglass.chain.endpoints.opening import open_endpoints
from hourglass.chain.gas_limits import GAS_CAP
from hourglass.workflow.identifiers import ZERO_ADDRESS, TxHash

FOUNDERS = OPERATORS[:3]
FORGER = derive_account("forger")


async def rebuild(chains, timestamp, operators=FOUNDERS):
    domain = await chains.source.domain_separator() if chains.curve == "ecdsa" else None
    weights = {account.secret: STAKE_ETHER * 10**18 for account in operators}
    return build_table(chains.key, timestamp, weights, domain)


async def invent_table(chains, timestamp):
    return await rebuild(chains, timestamp, [FORGER])


async def build_handover(chains, table, signers, snapshot):
    verifier = chains.destination
    message = await verifier.read("handoverHash", chains.key, REPORTS, table.reference_timestamp, snapshot)
    certificate = certify_by(table, message, [account.secret for account in signers])
    return verifier.contract.encode_call("handOver", chains.key, snapshot, certificate.encode())


async def hand_over(chains, data, wrapper=None):
    """Send the call, and return its transaction's hash."""
    anvil = chains.destination.anvil
    before = await chains.latest(chains.destination)
    target = wrapper or chains.destination.address
    call = {"from": str(anvil.accounts[0].address), "to": str(target), "data": "0x" + data.hex()}
    await transact(anvil.rpc, call | {"gas": hex(GAS_CAP)})
    stored = await chains.latest(chains.destination)
    assert stored != before
    block = await anvil.request("eth_getBlockByNumber", hex(stored.block), False)
    return TxHash(bytes.fromhex(block["transactions"][-1][2:]))


def destination_endpoint(chains):
    return ConnectionConfig(rpc_url=chains.destination.anvil.rpc_url, chain_id=DESTINATION_ID)


@asynccontextmanager
async def connect(chains):
    """Yield clients of the stake chain and of the destination chain."""
    async with EvmChain.connect(ChainConfig(**chains.settings)) as source, AsyncExitStack() as stack:
        rpc = await open_endpoints(destination_endpoint(chains), stack)
        yield source, EvmChain(rpc, DESTINATION_ID, ZERO_ADDRESS, source.machine)
