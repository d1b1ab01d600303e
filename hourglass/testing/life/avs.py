"""Deploys the AVS of a life: the package's own contracts, with own operator tables and a new AVS's fees."""

from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import sha384
from typing import Any, NamedTuple

from hourglass.avs.config import DEFAULT_FEES, FeesConfig
from hourglass.bls.signatures import SecretKey
from hourglass.certificate.ecdsa import address_of
from hourglass.chain.local_networks import LOCAL_AVS
from hourglass.chain.transactions.account import Account
from hourglass.common.keccak import keccak
from hourglass.localnet.deployment import BALANCE_WEI, Deployment
from hourglass.localnet.development_chain import DevelopmentChain
from hourglass.localnet.own_tables import OPERATOR_ETHER, Member, OwnTableContracts, deploy_with_own_tables
from hourglass.project.contract_addresses import LOCAL_CHAIN
from hourglass.workflow.identifiers import Address, OperatorSetId

AGGREGATORS = 2
FEES = FeesConfig.model_validate(DEFAULT_FEES)


class OperatorIdentity(NamedTuple):
    """An operator's account, and its key in each operator set."""

    account: Account
    keys: dict[OperatorSetId, SecretKey]


@dataclass(frozen=True, slots=True)
class Avs:
    """The deployed contracts, and the parties other than the author."""

    deployment: Deployment
    operators: Sequence[OperatorIdentity]
    aggregators: Sequence[Account]
    neighbour: Account
    """Another author, whose workflow runs on the same operators."""
    reports: Address | None = None
    """The `Reports` contract, if the AVS has a destination chain."""

    def chain_settings(self, rpc_url: str) -> dict[str, Any]:
        """Return the `chain` settings of a party with this endpoint."""
        reports = {} if self.reports is None else {"reports": str(self.reports)}
        return self.deployment.settings(rpc_url, LOCAL_CHAIN) | reports


async def deploy_avs(
    chain: DevelopmentChain, set_numbers: Sequence[int], operators: int, required_stake: int
) -> Avs:
    """Deploy an AVS whose operators have equal stakes in each of these operator sets."""
    sets = [OperatorSetId(LOCAL_AVS, number) for number in set_numbers]
    identities = [_derive_operator(number, sets) for number in range(operators)]
    aggregators = [_derive_account(f"aggregator {number}") for number in range(AGGREGATORS)]
    neighbour = _derive_account("neighbour")
    contracts = await OwnTableContracts.deploy(chain, dict.fromkeys(sets, "bn254"))
    stake_ether = OPERATOR_ETHER // len(sets)
    await contracts.scale_stakes(operators * stake_ether, required_stake)
    await contracts.admit(
        {
            operator_set: [Member(account, keys[operator_set], stake_ether) for account, keys in identities]
            for operator_set in sets
        }
    )
    senders = [account.address for account in aggregators]
    deployment = await deploy_with_own_tables(contracts, senders, FEES, [neighbour.address])
    await chain.fund(neighbour.address, BALANCE_WEI)
    return Avs(deployment, identities, aggregators, neighbour)


def _derive_account(name: str) -> Account:
    secret = bytes(keccak(f"hourglass life {name}".encode()))
    return Account(address_of(secret), secret)


def _derive_operator(number: int, sets: Sequence[OperatorSetId]) -> OperatorIdentity:
    keys = {
        operator_set: SecretKey.from_entropy(
            sha384(f"hourglass life {number} {operator_set}".encode()).digest()
        )
        for operator_set in sets
    }
    return OperatorIdentity(_derive_account(f"operator {number}"), keys)
