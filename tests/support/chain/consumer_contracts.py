"""Deploys consumer contracts on a local chain and connects them, as a workflow's creator would."""

from support.chain.fee_vaults import create

from hourglass.chain.calls import CallContract
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.builds import Build
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.port import Chain
from hourglass.chain.transactions.account import SigningAccount
from hourglass.chain.transactions.sender import TransactionSender
from hourglass.extensions.delivery.contracts.consumer_kinds import RESULT_CONSUMER_INTERFACE_ID
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address, PhaseIndex, WorkflowId

GAS_LIMIT = 300_000
BURNER = bytes.fromhex("60003560e01c6301ffc9a714601057fe5b60043560e01c63ffffffff18151560005260206000f3")
"""The code of a consumer (by ERC-165) that uses up all the gas of a delivery."""
RECEIVER = bytes.fromhex(
    "5f3560e01c6301ffc9a714600f57005b60043560e01c8063ffffffff141590631a2b3c4d1415165f5260205ff3".replace(
        "1a2b3c4d", RESULT_CONSUMER_INTERFACE_ID.hex()
    )
)
"""The code of a Chainlink CRE receiver (by ERC-165) that is no IResultConsumer, and accepts every call."""


async def deploy(chain: EvmChain, admin: SigningAccount, contract: str, *arguments: object) -> Address:
    """Deploy a built-in consumer. The endpoint holds the admin's key."""
    return await create(chain, admin, load_contract(contract).encode_creation_code(*arguments))


async def deploy_burner(chain: EvmChain, admin: SigningAccount) -> Address:
    """Deploy a consumer that uses up its gas."""
    return await create(chain, admin, _creation_code(BURNER))


async def deploy_receiver(chain: EvmChain, admin: SigningAccount) -> Address:
    """Deploy a consumer that was written for CRE."""
    return await create(chain, admin, _creation_code(RECEIVER))


async def deploy_first_deliveries(chain: EvmChain, admin: SigningAccount) -> Address:
    """Deploy the first `Deliveries`, which lets third parties trigger consumers that were written for CRE."""
    code = Build("Deliveries", "babd88a9").contract.encode_creation_code(str(chain.state_machine))
    return await create(chain, admin, code)


async def deploy_first_remote_deliveries(chain: EvmChain, admin: SigningAccount, *terms: object) -> Address:
    """Deploy the first `RemoteDeliveries`, which has no limits and accepts reports without an expiry."""
    code = Build("RemoteDeliveries", "f1ac5e8d").contract.encode_creation_code(*terms)
    return await create(chain, admin, code)


def _creation_code(code: bytes) -> bytes:
    """Return the creation code for this runtime code: an 11-byte prefix, and the code itself."""
    return bytes([0x60, len(code)]) + bytes.fromhex("80600b6000396000f3") + code


async def set_consumer(
    chain: Chain,
    deliveries: Address,
    creator: SigningAccount,
    workflow: WorkflowId,
    phase: PhaseIndex,
    consumer: Address | None,
    gas_limit: int = GAS_LIMIT,
) -> None:
    """Set a phase's consumer, or remove it if `consumer` is None."""
    data = load_contract("Deliveries").encode_call(
        "setConsumer", workflow, phase, str(consumer or ZERO_ADDRESS), gas_limit
    )
    await TransactionSender(chain, creator).send(CallContract(deliveries, data))


async def deploy_caller(chain: EvmChain, admin: SigningAccount, call: CallContract) -> Address:
    """Deploy a consumer that uses up all but 150,000 of its gas, and then makes this call."""
    size = f"60{len(call.data):02x}"
    # `supportsInterface` is answered as by BURNER. Any other call jumps to the loop at 0x29.
    dispatch = f"{BURNER[:12].hex()}601257602956{BURNER[16:].hex()}"
    burn, send = "5b620249f05a11602957", f"5f5f{size}5f5f73{call.to.hex()}5af100"
    offset = len(dispatch + burn + send) // 2 + 6
    code = bytes.fromhex(f"{dispatch}{burn}{size}60{offset:02x}5f39{send}") + call.data
    return await create(chain, admin, _creation_code(code))
