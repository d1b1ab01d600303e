"""An AVS's contracts on each of its chains, whether or not they exist yet."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from hourglass.avs.config import AvsChain, AvsConfig, Contracts, OperatorSetConfig
from hourglass.avs.history import Grants, LogHistory
from hourglass.avs.record import ChainRecord
from hourglass.avs.slashing.slasher import SlashingScope
from hourglass.avs.values import Curve
from hourglass.chain.client import EvmChain
from hourglass.chain.contracts.create2 import SALT, compute_create2_address
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.own import BN254_VERIFIER, ECDSA_VERIFIER
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.workflow.identifiers import Address, OperatorSetId

MACHINE = "WorkflowStateMachine"
TIMELOCK = "TimelockController"
REGISTRAR = "WorkflowAVSRegistrar"
MANAGER = "LocalAllocationManager"
PERMISSIONS = "LocalPermissionController"
KEYS = "LocalKeyRegistrar"
"""The mock has the function signatures of EigenLayer's `KeyRegistrar`, so its ABI serves for both."""
TABLE_REGISTRY = "LocalCrossChainRegistry"
"""The mock has the function signatures of EigenLayer's `CrossChainRegistry`, so its ABI serves for both."""
MACHINE_ROLES = frozenset({"deliveries", "schedules", "reports", "fee_vault", "slasher", "judge"})
"""The roles of the contracts that serve only one state machine. A slasher's judge is permanent."""
OWN_VERIFIERS: dict[Curve, str] = {"bn254": BN254_VERIFIER, "ecdsa": ECDSA_VERIFIER}
"""The contracts that keep an AVS's own tables. Each has the role `CURVE_verifier`."""


@dataclass(frozen=True, slots=True)
class ContractCreation:
    """A contract that is deployed with CREATE2 unless it exists."""

    contract: str
    code: bytes
    salt: bytes
    address: Address
    is_deferred: bool = False
    """True if the timelock must deploy the contract, after the calls on which its constructor depends."""


@dataclass(slots=True)
class AvsSite:
    """The AVS's contracts on one chain."""

    config: AvsChain
    chain: EvmChain
    """The connection. Its `state_machine` is the zero address, because the state machine may not exist."""
    record: ChainRecord
    owner: Address
    guardian: Address
    salt: bytes = SALT
    addresses: dict[str, Address] = field(default_factory=dict)
    """The contracts' addresses by role. The roles are the fields of `Contracts`, and the parts of those contracts."""
    creations: dict[str, ContractCreation] = field(default_factory=dict)
    """The contracts whose addresses were computed instead of given, by role and in deployment order."""
    history: LogHistory = field(init=False)
    _seen_contracts: set[Address] = field(default_factory=set, init=False)
    """The addresses at which `read` has found code, which it need not download again."""

    def __post_init__(self) -> None:
        self.history = LogHistory(self.chain)

    @property
    def chain_id(self) -> int:
        """The chain's ID."""
        return self.config.chain_id

    @property
    def timelock(self) -> Address:
        """The address that owns the AVS's contracts on this chain."""
        return self.addresses["timelock"]

    @property
    def contracts(self) -> Contracts:
        """The addresses that nodes and commands use."""
        roles = Contracts.model_fields.keys() & self.addresses.keys()
        return Contracts(**{role: str(self.addresses[role]) for role in roles})

    def eigenlayer(self, name: str) -> Address:
        """Return the address of an EigenLayer contract, by its field in `EigenLayerAddresses`."""
        return Address.parse(getattr(self.config.eigenlayer_addresses, name))

    def find_verifier(self, curve: Curve) -> Address | None:
        """Return the AVS's own verifier for a curve, or else EigenLayer's, or None if neither is known."""
        transported = getattr(self.config.eigenlayer_addresses, f"{curve}_verifier")
        return self.addresses.get(f"{curve}_verifier") or (
            Address.parse(transported) if transported else None
        )

    def verifier(self, curve: Curve) -> Address:
        """Return the verifier for a curve that the AVS uses on this chain."""
        verifier = self.find_verifier(curve)
        assert verifier is not None, "the AVS file requires an address"
        return verifier

    async def read(
        self, contract: str, at: Address, function: str, *arguments: Any, default: Any = None
    ) -> Any:
        """Return a view function's first result, or `default` if the contract is not deployed. Raises ChainError."""
        if at not in self._seen_contracts and not await self.chain.has_code(at):
            return default
        self._seen_contracts.add(at)
        try:
            return (await self.chain.view(load_contract(contract), at, function, *arguments))[0]
        except ChainError as error:
            # A reorg may have removed the contract since the first read.
            if error.reason is Reason.CONTRACT_MISSING and not await self.chain.has_code(at):
                return default
            raise

    async def events(
        self, contract: str, at: Address, event: str, *topics: bytes, since: int | None
    ) -> list[dict[str, Any]]:
        """Return the fields of a contract's events from a block on, oldest first. `since=None` searches nothing."""
        if since is None or not await self.chain.has_code(at):
            return []
        abi = load_contract(contract)
        logs = await self.history.logs_since(since, at, (abi.event_topic(event), *topics))
        return [fields for _, fields in filter(None, (abi.event(list(log.topics), log.data) for log in logs))]

    async def timelock_grants(self, timelock: Address) -> Grants:
        """Return the roles that a timelock has granted since its creation. Raises ChainError."""
        if not await self.chain.has_code(timelock):
            return Grants((), (await self.chain.head()).number)
        return await self.history.timelock_grants(timelock, self.record.first_block)

    def place(self, role: str, contract: str, *arguments: Any, salt: bytes | None = None) -> str:
        """Return the address for a role. If none is known, plan a new contract with these constructor arguments."""
        if role not in self.addresses:
            code = load_contract(contract).encode_creation_code(*arguments)
            salt = salt or self.salt
            self.creations[role] = ContractCreation(contract, code, salt, compute_create2_address(code, salt))
            self.addresses[role] = self.creations[role].address
        return str(self.addresses[role])


@dataclass(frozen=True, slots=True)
class AvsDeployment:
    """An AVS file, and the contracts that belong to it on each chain."""

    config: AvsConfig
    avs: Address
    """The AVS's address in EigenLayer."""
    sites: Mapping[int, AvsSite]
    is_recorded: bool = False
    """True if the record names the AVS's address, which it does once the AVS has had a state machine."""
    omitted: Mapping[int, ChainRecord] = field(default_factory=dict)
    """The record's entries of chains that the file lacks. A chain that is listed again keeps its contracts."""

    @property
    def source(self) -> AvsSite:
        """The chain of the state machine."""
        return self.sites[self.config.chain.chain_id]

    @property
    def stake(self) -> AvsSite:
        """The chain of EigenLayer's core contracts."""
        return self.sites[self.config.core_chain.chain_id]

    @property
    def destinations(self) -> tuple[AvsSite, ...]:
        """The destination chains."""
        return tuple(self.sites[chain.chain_id] for chain in self.config.chains)

    @property
    def slashing_scope(self) -> SlashingScope:
        """The contracts to which the AVS's slashers and judges are bound. It needs operator sets."""
        site = self.stake
        return SlashingScope(
            site.history,
            site.eigenlayer("allocation_manager"),
            site.eigenlayer("key_registrar"),
            site.addresses["state_machine"] if site is self.source else None,
            site.record.first_block or 0,
        )

    def operator_set_id(self, entry: OperatorSetConfig) -> OperatorSetId:
        """Return the ID of one of the file's operator sets."""
        return OperatorSetId(self.avs, entry.id)

    async def first_block(self) -> int:
        """Return a block of the stake chain before which nobody acted as the AVS. Raises ChainError."""
        if self.avs != self.stake.timelock:
            return 0
        return (await self.stake.timelock_grants(self.avs)).since or 0
