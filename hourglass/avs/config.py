"""The model of the AVS file, `avs.yaml`."""

from pathlib import Path
from typing import Literal, Self
from urllib.parse import urlsplit

from pydantic import Field, model_validator

from hourglass.avs.membership.joined_settings import RECOMMENDED_CONFIRMATIONS
from hourglass.avs.networks import (
    DESTINATION_STAKE_CHAINS,
    STAKE_CHAIN_OF,
    UNSUPPORTED_CHAINS,
    EigenLayerAddresses,
    with_built_in_addresses,
)
from hourglass.avs.values import AddressList, ApiUrl, BusUrl, Curve, Name, NonZeroAddress
from hourglass.bus.server_settings import AUTHORITY
from hourglass.chain.config import ConnectionConfig, TransactionsConfig
from hourglass.chain.fees.terms import Terms
from hourglass.chain.fees.vault import FeeSchedule
from hourglass.chain.quorum_limits import DAY_S, DEFAULT_TABLE_AGE_S, MAX_TABLE_AGE_S, OWN_TABLE_LIFETIME_S
from hourglass.chain.transactions.account_config import KeyConfig
from hourglass.extensions.fees.earlier.meter import DEFAULT_PERIOD_S, DEFAULT_WINDOW_S, StreamRate
from hourglass.settings.quantities import Amount, BasisPoints, Share
from hourglass.settings.types import FilePath, StrictModel
from hourglass.workflow.identifiers import ZERO_ADDRESS, Address

MAX_OPERATORS = 100
"""The longest allowlist whose storage fits into the launch transaction."""
MAX_AGGREGATORS = 32
MAX_FEE = 2**96 - 1
AT_COST_MAX_GAS_PRICE = 500 * 10**9
AT_COST_BITS = {"phase_fee": 64, "stream_fee_per_tick": 56, "stream_fee_per_second": 48, "max_gas_price": 48}
"""The widths of the fields of `AtCostVault.Terms` that are narrower than those of earlier vaults."""
EARLIER_SETTINGS = {
    "token": "the vault takes only ether",
    "submitter_bounty": "aggregators get their gas and a share of the fees",
    "gas_rate": "gas is reimbursed in ether, at cost",
    "stream_gas_allowance": "a stream's result settles its ticks",
    "stream_period_s": "a stream's result settles its ticks",
}
"""The fee settings of earlier vaults, and why each does not apply with `at_cost`."""
SLASHABLE_S = 14 * DAY_S
"""EigenLayer's deallocation delay on Ethereum. Stake that began to leave this long ago cannot be slashed."""
EXECUTION_S = 3_600
"""The time that is kept free for executing a slash after its veto window."""
LEAST_OWN_TABLE_AGE_S = 5 * DAY_S
"""The lowest limit on the age of an AVS's own tables. A phase of one day can then start while a refresh is late."""
MAX_RESET_DELAY_S = 6 * DAY_S
"""The longest timelock delay with destination chains. A reset's table can be 83 hours old when it is scheduled."""
NATIVE_ETHER = "0xbeaC0eeEeeeeEEeEeEEEEeeEEeEeeeEeeEEBEaC0"
"""The strategy of natively restaked ether."""
CORE_NAMES = (
    "allocation_manager",
    "delegation_manager",
    "permission_controller",
    "key_registrar",
    "cross_chain_registry",
)


DEFAULT_FEES = {
    "at_cost": True,
    "phase_fee": "0.00002 ether",
    "stream_fee_per_tick": "0.0000004 ether",
    "stream_fee_per_second": "0.000000002 ether",
    "protocol_bps": 1_000,
}
"""The fees of a new AVS file. `hourglass bench gas` shows what each party earns with them. Payers are charged for gas
at cost, so the fees pay only for work, and do not depend on the gas price.
"""
TESTNET_FEES = DEFAULT_FEES | {
    "phase_fee": "0.0000002 ether",
    "stream_fee_per_tick": "0.000000004 ether",
    "stream_fee_per_second": "0.00000000002 ether",
}
"""A hundredth of the default prices, because faucets ration test ether. Payouts still take the same path."""


class Contracts(StrictModel):
    """The AVS's own contracts on one chain."""

    timelock: NonZeroAddress | None = None
    """The `TimelockController` that owns the other contracts."""
    guard: NonZeroAddress | None = None
    """The `Guard`, with which the guardian stops deliveries and feeds."""
    registrar: NonZeroAddress | None = None
    """The `WorkflowAVSRegistrar`, on the stake chain."""
    bn254_verifier: NonZeroAddress | None = None
    """The `Bn254AvsVerifier`, with `tables: own`. Only one that `apply` deployed can be adopted."""
    ecdsa_verifier: NonZeroAddress | None = None
    """The `EcdsaAvsVerifier`, with `tables: own`."""
    state_machine: NonZeroAddress | None = None
    """The proxy of the `WorkflowStateMachine`."""
    fee_vault: NonZeroAddress | None = None
    """The fee vault."""
    deliveries: NonZeroAddress | None = None
    """`Deliveries` on the source chain, and `RemoteDeliveries` on a destination chain."""
    reports: NonZeroAddress | None = None
    """The `Reports` contract."""
    schedules: NonZeroAddress | None = None
    """The `Schedules` contract."""
    releases: NonZeroAddress | None = None
    """The `Releases` contract."""
    gas_deposits: NonZeroAddress | None = None
    """The `GasDeposits` contract, which reimburses feed updates and destination-chain deliveries."""
    slasher: NonZeroAddress | None = None
    """The `AllocationManagerSlasher`, on the stake chain. Only one that `apply` deployed can be adopted."""
    judge: NonZeroAddress | None = None
    """The slasher's `EquivocationJudge`."""


class AvsChain(TransactionsConfig, ConnectionConfig):
    """A chain on which the AVS has contracts."""

    owner: NonZeroAddress | None = None
    """The owner on this chain, if it has another address here. With `tables: own`, every chain must be launched with
    the same owner. Default: the top-level `owner`.
    """
    guardian: NonZeroAddress | None = None
    """The guardian on this chain. Default: the top-level `guardian`."""
    eigenlayer: EigenLayerAddresses = EigenLayerAddresses()
    """EigenLayer's addresses. They are built in for Ethereum, Base, Sepolia and Base Sepolia. With `tables: own`, a
    destination chain needs none.
    """
    contracts: Contracts = Contracts()
    """Existing contracts to adopt instead of deploying new ones."""

    @property
    def eigenlayer_addresses(self) -> EigenLayerAddresses:
        """EigenLayer's addresses on this chain, including the built-in ones."""
        return with_built_in_addresses(self.chain_id, self.eigenlayer)

    def format_setting_name(self, name: str) -> str:
        """Format a setting's name for use in an error message."""
        return f"`{name}` of chain {self.chain_id} in the AVS file"


class SourceChain(AvsChain):
    """The chain of the state machine."""

    confirmations: int = Field(default=RECOMMENDED_CONFIRMATIONS, ge=0)
    """Number of confirmations that the invitation asks agents to wait for."""
    max_table_age_s: int = Field(default=MAX_TABLE_AGE_S, ge=0, le=MAX_TABLE_AGE_S)
    """Maximum age of an operator table with which the state machine starts a phase. 0 disables the limit."""


class DestinationChain(AvsChain):
    """A chain to which results are delivered. Its trust settings cannot change after deployment."""

    operator_set: int = Field(ge=0, lt=2**32)
    """The operator set whose signatures this chain accepts."""
    threshold: Share = 6_667
    """The share of the operator set's stake that must sign, such as "66.67%". With `tables: own`, a handover needs the
    same share, but at least two thirds.
    """
    max_table_age_s: int = Field(default=DEFAULT_TABLE_AGE_S, gt=0, le=MAX_TABLE_AGE_S)
    """Maximum age of an operator table that this chain accepts."""


class OperatorSetConfig(StrictModel):
    """An operator set in EigenLayer."""

    id: int = Field(ge=0, lt=2**32)
    """The set's number, which workflows refer to."""
    curve: Curve = "bn254"
    """The curve of the operators' signing keys. It cannot change later."""
    strategies: AddressList = Field(min_length=1, max_length=32)
    """The EigenLayer strategies whose stake counts. Tables add up shares without weighting them, so list only
    strategies whose shares have a similar value.
    """
    min_stake: Amount = Field(gt=0, lt=2**256)
    """The least total stake, in shares, with which destination chains accept the set's signatures. The invitation
    passes it on to operators and consumers.
    """
    max_staleness_s: int = Field(default=DEFAULT_TABLE_AGE_S, ge=0, lt=2**32)
    """Age at which EigenLayer's verifiers reject a table. It must be at least EigenLayer's update interval. With 0,
    tables never expire. With `tables: own`, it is always 10 days.
    """
    table_calculator: NonZeroAddress | None = None
    """With `tables: eigenlayer`, a custom table calculator. Default: EigenLayer's calculator for the curve."""
    recipient: NonZeroAddress | None = None
    """The account that receives slashed stake, usually a Safe that compensates victims. It needs `slashing`, and is
    fixed when the set is created. Default: slashed stake is burned.
    """

    @model_validator(mode="after")
    def _check_recipient(self) -> Self:
        if self.recipient and NATIVE_ETHER.lower() in map(str.lower, self.strategies):
            raise ValueError(
                "EigenLayer cannot redistribute native ether: remove its strategy, or `recipient`"
            )
        return self


class SlashingConfig(StrictModel):
    """The terms on which operators are slashed. Changing them replaces the slasher, after EigenLayer's delay."""

    vetoer: NonZeroAddress
    """The account on the stake chain that can veto a slash, usually a Safe."""
    arbiter: NonZeroAddress | None = None
    """The Safe on the stake chain that may rule that a certified result was false. Default: only double-signing is
    slashed.
    """
    penalty: Share = 5_000
    """The share of an operator's allocated stake that one offence costs, such as "50%"."""
    veto_window_s: int = Field(default=2 * DAY_S, gt=0)
    """The time for which a slash waits for a veto. It is also the least time between two slashes of one operator."""
    ruling_s: int = Field(default=DAY_S, gt=0)
    """The time that you allow for noticing an offence, and for submitting the evidence or the ruling."""


class FeesConfig(StrictModel):
    """The fee schedule. Amounts are in the token's smallest unit, or written like `0.001 ether`."""

    at_cost: bool = False
    """Charge gas at cost from each payer's balance, and pay operators weekly. `avs init` sets it. Without it, the AVS
    uses the earlier vault, which also takes tokens. A change replaces the vault while services run.
    """
    gas_deposit: Amount = Field(default=4 * 10**16, gt=0, lt=2**64)
    """With `at_cost`, what an initiator without a balance sends for each phase's gas. The unused part returns."""
    token: NonZeroAddress | None = None
    """Without `at_cost`, the ERC-20 token in which fees are paid. Default: ether."""
    workflow_fee: Amount = Field(default=0, le=MAX_FEE)
    """The fee for registering a workflow, which goes to `protocol_recipient`."""
    phase_fee: Amount = Field(default=0, le=MAX_FEE)
    """The fee for each phase of an execution."""
    pricer: NonZeroAddress | None = None
    """A contract that prices executions instead of `phase_fee`."""
    protocol_bps: BasisPoints = Field(default=0, le=5_000)
    """The AVS's share of each phase fee, in basis points or as a percentage such as 10%."""
    protocol_recipient: NonZeroAddress | None = None
    """The account that receives the AVS's share. Default: the owner."""
    submitter_bounty: Amount = Field(default=0, le=MAX_FEE)
    """Without `at_cost`, the aggregator's reward for each certificate, on top of its gas."""
    max_gas_price: Amount = Field(default=50 * 10**9, lt=2**64)
    """The highest gas price, in wei, at which an aggregator is reimbursed. With `at_cost`, the default is 500 gwei."""
    gas_rate: Amount | None = Field(default=None, le=MAX_FEE)
    """Without `at_cost`, the token units paid per ether of gas cost. Default: full reimbursement with ether, and none
    with a token.
    """
    stream_fee_per_tick: Amount = Field(default=0, le=MAX_FEE)
    """The price of one certified tick of a stream, which pays for the operators' work."""
    stream_fee_per_second: Amount = Field(default=0, le=MAX_FEE)
    """The price of one second of one stream, whatever its interval. If both prices are 0, a stream costs only its
    phase fee.
    """
    stream_gas_allowance: Amount = Field(default=0, le=MAX_FEE)
    """Without `at_cost`, the most that an aggregator is reimbursed for one settlement of a stream."""
    stream_period_s: int = Field(default=DEFAULT_PERIOD_S, gt=0, lt=2**32)
    """Without `at_cost`, the least time that one settlement covers, for a stream that ticks each second. A slower
    stream is settled once its ticks cost as much.
    """
    stream_window_s: int = Field(default=DEFAULT_WINDOW_S, ge=60, le=7 * DAY_S)
    """The time after an execution's end in which aggregators can recount or settle its streams."""

    @property
    def stream_rate(self) -> StreamRate:
        """The stream settings, as the meter stores them."""
        return StreamRate(
            self.stream_fee_per_second,
            self.stream_gas_allowance,
            self.stream_period_s,
            self.stream_window_s,
            self.stream_fee_per_tick,
        )

    def terms(self, owner: Address) -> Terms:
        """Return the settings as an `AtCostVault` stores them. `owner` is the default recipient."""
        has_cap = "max_gas_price" in self.model_fields_set
        return Terms(
            self.phase_fee,
            self.stream_fee_per_tick,
            self.stream_fee_per_second,
            self.max_gas_price if has_cap else AT_COST_MAX_GAS_PRICE,
            self.protocol_bps,
            self.stream_window_s,
            Address.parse(self.pricer) if self.pricer else ZERO_ADDRESS,
            self.gas_deposit,
            Address.parse(self.protocol_recipient) if self.protocol_recipient else owner,
            self.workflow_fee,
        )

    def schedule(self, owner: Address) -> FeeSchedule:
        """Return the settings as an earlier vault stores them. `owner` is the default recipient."""
        default_recipient = owner if self.workflow_fee or self.protocol_bps else None
        default_rate = 0 if self.token else 10**18
        return FeeSchedule(
            Address.parse(self.token) if self.token else None,
            self.workflow_fee,
            Address.parse(self.pricer) if self.pricer else None,
            self.phase_fee,
            Address.parse(self.protocol_recipient) if self.protocol_recipient else default_recipient,
            self.protocol_bps,
            self.max_gas_price,
            self.submitter_bounty,
            default_rate if self.gas_rate is None else self.gas_rate,
        )

    @model_validator(mode="after")
    def _check_kind(self) -> Self:
        fields = type(self).model_fields
        changed = {name for name, field in fields.items() if getattr(self, name) != field.default}
        if not self.at_cost:
            if "gas_deposit" in changed:
                raise ValueError(
                    "`gas_deposit` applies only with `at_cost: true`: set that, or remove `gas_deposit`"
                )
            return self
        if unused := [f"`{name}` ({why})" for name, why in EARLIER_SETTINGS.items() if name in changed]:
            raise ValueError(
                f"with `at_cost: true`, remove {', '.join(unused)}. To keep the earlier vault, set `at_cost: false`"
            )
        for name, bits in AT_COST_BITS.items():
            if (value := getattr(self, name)) >= 2**bits:
                raise ValueError(
                    f"`{name}` is {value:,} wei, but with `at_cost` it is at most {2**bits - 1:,} wei: lower it"
                )
        if not self.max_gas_price:
            raise ValueError(
                "`max_gas_price` is 0, but with `at_cost` gas must be reimbursed: remove the setting"
            )
        return self

    @model_validator(mode="after")
    def _check_gas_rate(self) -> Self:
        if self.token is None and (self.gas_rate or 0) > 10**18:
            raise ValueError("with fees in ether, gas_rate is at most 1 ether, which reimburses gas in full")
        return self


class AvsBusConfig(StrictModel):
    """The message bus, as the invitation describes it."""

    url: BusUrl
    """The NATS server URL, or several URLs separated by commas."""
    ca_file: FilePath | None = None
    """PEM file of the certificate authority that signed the server's certificate. The invitation includes it."""
    folder: FilePath | None = None
    """The folder of a bus that you run, in place of `ca_file`. The first `apply` creates the certificate authority
    there. The first `hourglass bus init` takes the hosts, the operator sets and the authors from this file.
    """

    @property
    def authority_file(self) -> Path | None:
        """The CA certificate that the invitation includes."""
        return self.ca_file or (self.folder and self.folder / AUTHORITY)

    @model_validator(mode="after")
    def _check_folder(self) -> Self:
        servers = [urlsplit(url.strip()) for url in self.url.split(",")]
        if self.folder and self.ca_file:
            raise ValueError("set either `folder` or `ca_file`, not both")
        if self.folder and {(url.scheme, url.port) for url in servers} != {("tls", servers[0].port)}:
            raise ValueError("with `folder`, every URL starts with tls:// and has the same port")
        return self


class AvsConfig(StrictModel):
    """The desired state of an AVS."""

    name: Name
    """A short name in lower case. With the owner, it determines the addresses of a new AVS."""
    metadata_uri: str = Field(default="", max_length=512)
    """URL of the JSON description that EigenLayer's app shows."""
    address: NonZeroAddress | None = None
    """The address of an existing AVS in EigenLayer. Default: that of an adopted state machine, otherwise the timelock
    on the stake chain.
    """
    owner: NonZeroAddress
    """The account that controls the timelocks, usually a Safe."""
    guardian: NonZeroAddress
    """The account that can stop deliveries and feeds at once."""
    timelock_delay_s: int = Field(default=2 * DAY_S, gt=0, le=30 * DAY_S)
    """The time between the owner's proposal of a change and its execution."""
    key: KeyConfig | None = None
    """The account that pays for deployments. It receives no role."""
    chain: SourceChain
    """The chain of the state machine."""
    stake_chain: AvsChain | None = None
    """The chain of EigenLayer's core contracts, if it is neither `chain` nor one of `chains`."""
    chains: tuple[DestinationChain, ...] = Field(default=(), max_length=16)
    """Destination chains. With `tables: own`, they are OP Stack chains, such as Base and OP Mainnet."""
    tables: Literal["own", "eigenlayer"] = "eigenlayer"
    """The source of the operator tables. With `own`, which `avs init` writes, the AVS has verifiers that anyone can
    refresh. With `eigenlayer`, every result depends on EigenLayer's off-chain transporter. TaskMailbox tasks need
    `eigenlayer`. A state machine cannot change its verifiers.
    """
    operator_sets: tuple[OperatorSetConfig, ...] = Field(default=(), max_length=8)
    """The operator sets. With none, `apply` changes nothing in EigenLayer."""
    operators: AddressList = Field(default=(), max_length=MAX_OPERATORS)
    """The operators that may register."""
    open_registration: bool = False
    """Let any operator register. Many operators with little stake can then halt a BN254 operator set. It needs
    `tables: eigenlayer`.
    """
    aggregators: AddressList = Field(min_length=1, max_length=MAX_AGGREGATORS)
    """The aggregators' accounts."""
    aggregator_urls: dict[NonZeroAddress, ApiUrl] = Field(default={})
    """The URLs of the aggregators' status APIs, by account. The network file and the invitation include them."""
    creators: AddressList = Field(default=(), max_length=32)
    """The accounts that may register workflows."""
    trigger_sources: AddressList = Field(default=(), max_length=32)
    """The accounts that may trigger the conditional phases of every workflow."""
    pausers: AddressList = Field(default=(), max_length=32)
    """The accounts that may pause and unpause the state machine without the timelock's delay."""
    fees: FeesConfig | None = None
    """The fee schedule. Default: no fees."""
    slashing: SlashingConfig | None = None
    """The slashing terms of every operator set. Default: evidence slashes nobody, and the owner can slash at will."""
    bus: AvsBusConfig | None = None
    """The message bus."""

    @property
    def has_own_tables(self) -> bool:
        """True if the AVS keeps its operator tables in verifiers of its own."""
        return self.tables == "own"

    @property
    def all_chains(self) -> tuple[AvsChain, ...]:
        """Every chain in the file, starting with the source chain."""
        return (self.chain, *([self.stake_chain] if self.stake_chain else []), *self.chains)

    @property
    def core_chain(self) -> AvsChain:
        """The stake chain: `stake_chain`, or else the first chain that has an `AllocationManager`, or else `chain`."""
        candidates = (chain for chain in self.all_chains if chain.eigenlayer_addresses.allocation_manager)
        return self.stake_chain or next(candidates, self.chain)

    def operator_set(self, number: int) -> OperatorSetConfig:
        """Return the operator set with this number. Raises KeyError if the file has none."""
        return {entry.id: entry for entry in self.operator_sets}[number]

    def table_calculator(self, operator_set: OperatorSetConfig) -> str | None:
        """Return the address of an operator set's table calculator, or None if none is known or needed."""
        if self.has_own_tables:
            return None
        default: str | None = getattr(
            self.core_chain.eigenlayer_addresses, f"{operator_set.curve}_table_calculator"
        )
        return operator_set.table_calculator or default

    @model_validator(mode="after")
    def _check_references(self) -> Self:
        numbers = [entry.id for entry in self.operator_sets]
        for what, ids in (
            ("operator set", numbers),
            ("chain", [chain.chain_id for chain in self.all_chains]),
        ):
            if repeated := [number for number in ids if ids.count(number) > 1]:
                raise ValueError(f"{what} {repeated[0]} is listed twice")
        if unlisted := sorted(self.aggregator_urls.keys() - set(self.aggregators)):
            raise ValueError(f"`aggregator_urls` has {unlisted[0]}, which `aggregators` lacks")
        for chain in self.chains:
            if chain.operator_set not in numbers:
                raise ValueError(
                    f"chain {chain.chain_id} accepts operator set {chain.operator_set}, which `operator_sets` lacks"
                )
        return self

    @model_validator(mode="after")
    def _check_own_tables(self) -> Self:
        if not self.has_own_tables:
            if any(
                chain.contracts.bn254_verifier or chain.contracts.ecdsa_verifier for chain in self.all_chains
            ):
                raise ValueError(
                    "a verifier in `contracts` needs `tables: own`: set that, or remove the verifier"
                )
            return self
        instead = "or set `tables: eigenlayer`, which depends on EigenLayer's transporter"
        if (
            self.stake_chain
            or STAKE_CHAIN_OF.get(self.chain.chain_id, self.chain.chain_id) != self.chain.chain_id
        ):
            raise ValueError(
                "an AVS's own tables are read from EigenLayer's contracts on `chain`: make `chain` Ethereum or "
                f"Sepolia and remove `stake_chain`, {instead}"
            )
        if self.open_registration:
            raise ValueError(
                "with `open_registration`, anyone could add more members than one refresh can hold, and so stop the "
                f"AVS: remove it and list `operators`, {instead}"
            )
        for entry in self.operator_sets:
            if entry.table_calculator:
                raise ValueError(
                    f"an AVS's own tables count slashable shares, and nobody can choose other weights: remove the "
                    f"`table_calculator` of operator set {entry.id}, {instead}"
                )
            if entry.max_staleness_s != OWN_TABLE_LIFETIME_S:
                raise ValueError(
                    f"an AVS's own tables always last 10 days, not {entry.max_staleness_s:,} s: remove the "
                    f"`max_staleness_s` of operator set {entry.id}"
                )
        if 0 < (age_s := self.chain.max_table_age_s) < LEAST_OWN_TABLE_AGE_S:
            raise ValueError(
                f"`chain.max_table_age_s` is {age_s:,} s, but an unchanged table can be refreshed only after 80 hours, "
                "so work would stop before each refresh: remove the setting, or make it at least 5 days"
            )
        _require_addresses(self.chain, *CORE_NAMES)
        for chain in self.chains:
            self._check_own_destination(chain)
        return self

    def _check_own_destination(self, chain: DestinationChain) -> None:
        if reason := UNSUPPORTED_CHAINS.get(chain.chain_id):
            raise ValueError(
                f"chain {chain.chain_id} is not supported. {reason}. Remove the chain, or choose an OP Stack chain "
                "such as Base or OP Mainnet"
            )
        if (needed := DESTINATION_STAKE_CHAINS.get(chain.chain_id)) not in (None, self.chain.chain_id):
            raise ValueError(
                f"chain {chain.chain_id} gets its operator tables from chain {needed}, but `chain` is "
                f"{self.chain.chain_id}: do not mix test networks with main networks"
            )
        if chain.max_table_age_s < LEAST_OWN_TABLE_AGE_S:
            raise ValueError(
                f"the `max_table_age_s` of chain {chain.chain_id} is {chain.max_table_age_s:,} s, but an unchanged "
                "table can be refreshed only after 80 hours, so deliveries would stop before each handover: remove "
                "the setting, or make it at least 5 days"
            )
        if self.timelock_delay_s > MAX_RESET_DELAY_S:
            raise ValueError(
                f"`timelock_delay_s` is {self.timelock_delay_s:,} s, so a table could expire before the timelock "
                f"installs it on chain {chain.chain_id}: make it at most 6 days, or remove `chains`"
            )

    @model_validator(mode="after")
    def _check_eigenlayer(self) -> Self:
        if self.has_own_tables:
            return self
        core = self.core_chain
        for chain in self.all_chains:
            needed = STAKE_CHAIN_OF.get(chain.chain_id, core.chain_id)
            if self.operator_sets and needed != core.chain_id:
                raise ValueError(
                    f"chain {chain.chain_id} gets its operator tables from chain {needed}: "
                    "add that chain as `stake_chain`, and do not mix test networks with main networks"
                )
        _require_addresses(self.chain, "bn254_verifier")
        for destination in self.chains:
            _require_addresses(destination, f"{self.operator_set(destination.operator_set).curve}_verifier")
        for entry in self.operator_sets:
            _require_addresses(self.chain, f"{entry.curve}_verifier")
            calculator = [] if entry.table_calculator else [f"{entry.curve}_table_calculator"]
            _require_addresses(core, *CORE_NAMES, *calculator)
        if self.fees and not self.chain.eigenlayer_addresses.key_registrar:
            raise ValueError(
                f"`fees` needs EigenLayer's KeyRegistrar to pay operators, and chain {self.chain.chain_id} has none: "
                "put the state machine on the stake chain, or remove `fees`"
            )
        return self

    @model_validator(mode="after")
    def _check_slashing(self) -> Self:
        if (slashing := self.slashing) is None:
            if any(entry.recipient for entry in self.operator_sets):
                raise ValueError(
                    "a `recipient` needs `slashing`, because the owner could otherwise take all stake"
                )
            return self
        if not self.operator_sets:
            raise ValueError("`slashing` needs `operator_sets`: add them, or remove `slashing`")
        if not slashing.arbiter and self.core_chain is not self.chain:
            raise ValueError(
                "double-signing can be proven only if the state machine is on the stake chain: move it there, set "
                "`slashing.arbiter`, or remove `slashing`"
            )
        for entry in self.operator_sets:
            _require_time_to_slash(slashing, entry, self.has_own_tables)
        if slashing.arbiter:
            self._require_independence(slashing.arbiter, slashing.vetoer)
        return self

    def _require_independence(self, arbiter: str, vetoer: str) -> None:
        interested = dict.fromkeys(self.operators, "an operator") | dict.fromkeys(self.creators, "a creator")
        interested[self.core_chain.owner or self.owner] = "the owner"
        interested |= {entry.recipient: "a recipient" for entry in self.operator_sets if entry.recipient}
        for role, account in (("arbiter", arbiter), ("vetoer", vetoer)):
            if account in interested:
                raise ValueError(
                    f"the {role} {account} is also {interested[account]}, and could profit from how a slash is "
                    "decided: choose an independent account"
                )
            interested[account] = f"the {role}"


def _require_time_to_slash(slashing: SlashingConfig, entry: OperatorSetConfig, is_age_fixed: bool) -> None:
    """Reject timings with which an operator could start to leave, sign under the old table, and keep its stake."""
    age_s = entry.max_staleness_s
    if not age_s:
        raise ValueError(
            f"with `slashing`, the tables of operator set {entry.id} must expire: set max_staleness_s"
        )
    if (excess_s := age_s + slashing.ruling_s + slashing.veto_window_s + EXECUTION_S - SLASHABLE_S) > 0:
        times = f"ruling_s ({slashing.ruling_s:,}) or veto_window_s ({slashing.veto_window_s:,})"
        remedy = (
            f"{times}, which must leave 10 days for a table's life and an hour for the execution"
            if is_age_fixed
            else f"max_staleness_s ({age_s:,}), {times}, which must leave an hour for the execution"
        )
        raise ValueError(
            f"stake can leave in 14 days, but operator set {entry.id} needs {excess_s:,} s more to slash it: "
            f"shorten {remedy}"
        )


def _require_addresses(chain: AvsChain, *names: str) -> None:
    if missing := [name for name in names if getattr(chain.eigenlayer_addresses, name) is None]:
        raise ValueError(
            f"chain {chain.chain_id} has no built-in address for {', '.join(missing)}: "
            "add it to that chain's `eigenlayer`"
        )
