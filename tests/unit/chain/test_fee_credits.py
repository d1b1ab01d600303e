"""Anybody can log that somebody was credited: only a fee vault is believed."""

from typing import Any

import pytest
from support import samples

from hourglass.chain.client import EvmChain
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.endpoints.rpc import RpcRefusedError
from hourglass.chain.transactions.receipts import credited_wei
from hourglass.workflow.identifiers import Address, TxHash

VAULT, OTHER, SENDER = (Address(bytes([number]) * 20) for number in (1, 2, 3))
ETHER, TOKEN = str(Address(bytes(20))), str(OTHER)


def log(emitter: Address, token: str, account: Address, amount: int) -> dict[str, Any]:
    fields = {"token": token, "account": str(account), "amount": amount}
    topics, data = load_contract("FeeVault").encode_log("Credited", fields)
    return {
        "address": str(emitter),
        "topics": ["0x" + topic.hex() for topic in topics],
        "data": "0x" + data.hex(),
    }


@pytest.mark.parametrize(
    ("logs", "credited"),
    [
        ([log(VAULT, ETHER, SENDER, 5), log(VAULT, ETHER, SENDER, 2)], 7),
        ([log(OTHER, ETHER, SENDER, 5)], 0),
        ([log(VAULT, TOKEN, SENDER, 5), log(VAULT, ETHER, OTHER, 5)], 0),
        ([log(OTHER, ETHER, SENDER, 5) | {"data": "0x"}, log(VAULT, ETHER, SENDER, 1)], 1),
        ([], 0),
    ],
)
async def test_ether_credit_from_the_vault_is_counted(logs: list[dict[str, Any]], credited: int) -> None:
    async def find_vault(_emitters: set[Address]) -> list[Address]:
        return [VAULT]

    receipt = {"from": str(SENDER), "logs": logs}
    assert await credited_wei(receipt, set(), find_vault) == credited


async def test_a_log_like_the_vaults_does_no_harm_where_the_state_machine_has_no_vault() -> None:
    class HasNoVault:
        url = "http://node"

        async def request(self, method: str, *_parameters: Any) -> Any:
            if method == "eth_call":
                raise RpcRefusedError({"code": 3, "message": "execution reverted"})
            receipt = dict.fromkeys(("blockNumber", "status", "gasUsed", "effectiveGasPrice"), "0x1")
            logs = [log(OTHER, ETHER, SENDER, 5)]
            return receipt | {"transactionHash": "0x" + bytes(32).hex(), "from": str(SENDER), "logs": logs}

    machine = load_contract("WorkflowStateMachine")
    receipt = await EvmChain(HasNoVault(), samples.CHAIN_ID, samples.MACHINE, machine).receipt(
        TxHash(bytes(32))
    )
    assert receipt is not None
    assert (receipt.succeeded, receipt.credited_wei) == (True, 0)
