"""A chain with Ethereum's slots, and the pruned endpoints through which nodes read it."""

import asyncio
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass, replace

from hourglass.bls.signatures import default_backend
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.fees.gas_deposits import GAS_DEPOSITS
from hourglass.chain.port import ChainLog
from hourglass.common.keccak import keccak
from hourglass.devtools.bench.distant_network import DistantChain
from hourglass.devtools.bench.long_chain import LongLedger
from hourglass.devtools.simulator.cached_pairings import CachingBackend
from hourglass.devtools.simulator.identities import derive_account
from hourglass.errors import ChainError
from hourglass.reasons import Reason
from hourglass.testing.contract_answers import build_mock_contracts
from hourglass.testing.fakes.chain.own_verifier import build_refresh_call, set_members
from hourglass.testing.fakes.chain.rules import StateMachineSettings
from hourglass.workflow.encoding import abi
from hourglass.workflow.encoding.abi_signatures import parse_event_signature
from hourglass.workflow.identifiers import Address, ChainId, to_address
from life.launch import BLOCK_S, OPERATOR_SET, STALENESS_S

STATE_BLOCKS = 128
"""The number of recent blocks whose state go-ethereum keeps by default."""
ROUND_TRIP_S = 0.08
DEPLOYER = derive_account("deployer")
REIMBURSED = parse_event_signature("Reimbursed(address indexed, address indexed, address indexed, uint256)")


def now() -> float:
    return asyncio.get_running_loop().time()


@dataclass(slots=True)
class Endpoint(DistantChain):
    contracts_at: Callable = dict

    async def call_at_block(self, to, data, block):
        default = await DistantChain.call_at_block(self, to, data, block)
        contract = self._state_at(block).get(to)
        return default if contract is None else contract.call(data)

    async def balance_at(self, account, block):
        default = await DistantChain.balance_at(self, account, block)
        contract = self._state_at(block).get(account)
        return default if contract is None else contract.balance

    async def schedule_start_block(self, account, block):
        found = await DistantChain.schedule_start_block(self, account, block)
        self._state_at(block)
        return found

    async def estimate_gas(self, call, sender, after_pool=False):
        """Estimate an update at the gas that the deposit charges, because aggregators check its limits against that."""
        default = await DistantChain.estimate_gas(self, call, sender, after_pool)
        is_update = getattr(call, "to", None) == GAS_DEPOSITS
        return self.visible_state.models[GAS_DEPOSITS].update_gas if is_update else default

    def _state_at(self, block):
        if block.number <= self.ledger.head.number - STATE_BLOCKS:
            raise ChainError(Reason.STATE_UNAVAILABLE, f"The endpoint has pruned block {block.number}.")
        return self.contracts_at(block)


class MemoizingLedger(LongLedger):
    """Applies each mempool transaction once per block, however many gas estimates build on it."""

    _applied = (None, None, (), None)

    def _pending_state(self):
        head, pending = self.latest_block, self._executable_transactions()
        block, base_fee_wei, applied, state = self._applied
        if block is not head or base_fee_wei != self.base_fee_wei or pending[: len(applied)] != applied:
            applied, state = (), head.state
        for transaction in pending[len(applied) :]:
            state = self._execute_transaction(transaction, head.header, state)[0].state
        self._applied = head, self.base_fee_wei, pending, state
        return state


class Chain:
    """Logs and tables wait for the next block, as transactions do."""

    def __init__(self, admin, aggregators, first_table, table_age_s, has_own_tables):
        home = StateMachineSettings(
            ChainId(31_337),
            Address(b"\xaa" * 20),
            OPERATOR_SET.avs,
            admin,
            CachingBackend(copy(default_backend())),
        )
        self.ledger = MemoizingLedger(home, tuple(aggregators), auto_mine=False)
        self._amend_head(
            logs=(ChainLog(self.ledger.head.number, *self._describe_list(aggregators), keccak(b"")),)
        )
        self.has_own_tables = has_own_tables
        if has_own_tables:
            set_members(self.ledger, OPERATOR_SET, first_table)
            self.ledger.send(build_refresh_call(OPERATOR_SET), DEPLOYER)
            self.ledger.mine(BLOCK_S)
        else:
            self.ledger.publish_table(OPERATOR_SET, first_table, STALENESS_S, BLOCK_S)
        self.ledger.skip_empty_blocks(table_age_s // BLOCK_S, BLOCK_S)
        self.epoch = self.ledger.head.timestamp
        self.next_table, self.is_congested = None, False
        self.describe_contracts = lambda _block: {}
        self.missed_slots, self.orphaned_slots = set(), set()
        self.dropped_slots = set()
        """The orphaned slots whose transactions do not return to the mempool."""
        self._logs, self._contracts = [], {}

    @property
    def state(self):
        return self.ledger.latest_block.state

    @property
    def table(self):
        return self.state.tables[OPERATOR_SET][-1]

    @property
    def next_slot(self) -> int:
        return (int(now()) // BLOCK_S + 1) * BLOCK_S

    def time_of(self, block) -> int:
        return block.header.timestamp - self.epoch

    def connect(self) -> Endpoint:
        return Endpoint(
            self.ledger, latency_s=ROUND_TRIP_S, epoch=self.epoch, contracts_at=self._contracts_at
        )

    def emit(self, emitter, signature, *arguments, is_orphaned=False):
        """Put an event into the next block that stays on the chain, or into the next one that is orphaned."""
        topics, data = parse_event_signature(signature).encode_log(arguments)
        self._logs.append((is_orphaned, (to_address(emitter), tuple(topics), data)))

    def list_aggregators(self, addresses):
        self.change_state(aggregators=addresses)
        self._logs.append((False, self._describe_list(addresses)))

    def _describe_list(self, addresses):
        topics, data = (keccak(b"AggregatorsSet(address[])"),), abi.encode(["address[]"], [list(addresses)])
        return self.ledger.home.state_machine, topics, data

    def set_models(self, changed):
        self.change_state(models={**self.state.models, **changed})

    def change_state(self, **changes):
        self._amend_head(state=replace(self.state, **changes))

    def mine(self, slot: int):
        ledger, is_orphaned = self.ledger, slot in self.orphaned_slots
        if not is_orphaned:
            self._replace_orphans()
        after_s = self.epoch + slot - ledger.head.timestamp
        waiting = ledger._pool if self.is_congested else []
        ledger._pool = [] if self.is_congested else ledger._pool
        if not self.next_table or is_orphaned:
            ledger.mine(after_s)
        elif self.has_own_tables:
            ledger.mine(after_s)
            set_members(ledger, OPERATOR_SET, self.next_table)
        else:
            ledger.publish_table(OPERATOR_SET, self.next_table, STALENESS_S, after_s)
        if not is_orphaned:
            self.next_table = None
        ledger._pool += waiting
        logs = [
            ChainLog(ledger.head.number, *log, keccak(ledger.head.hash + bytes([index])))
            for index, (for_orphan, log) in enumerate(self._logs)
            if for_orphan == is_orphaned
        ]
        self._logs = [entry for entry in self._logs if entry[0] != is_orphaned]
        self._amend_head(logs=(*ledger.latest_block.logs, *logs, *self._forwarded_logs()))
        self._credit_reimbursements()

    def _replace_orphans(self):
        """Remove the orphaned blocks at the head. The next block brings the chain back to its height."""
        ledger, head, depth = self.ledger, self.time_of(self.ledger.latest_block), 0
        while head - depth * BLOCK_S in self.orphaned_slots:
            depth += 1
        if depth:
            ledger.reorg(depth, keep_transactions=head not in self.dropped_slots, grow=-depth)
            waiting, ledger._pool = ledger._pool, []
            for _ in range(depth - 1):
                ledger.mine(BLOCK_S)
            ledger._pool = waiting

    def _forwarded_logs(self):
        block = self.ledger.latest_block
        for address, model in block.state.models.items():
            if getattr(model, "acted_in_block", None) == block.header.number:
                yield ChainLog(
                    block.header.number, address, *model.event, keccak(block.header.hash + address)
                )

    def _credit_reimbursements(self):
        """Show the gas deposit's payments in receipts, for the nodes' budgets, and in logs, for the console."""
        block = self.ledger.latest_block
        for sent, receipt in zip(block.transactions, block.receipts, strict=True):
            if receipt.succeeded and getattr(sent.call, "to", None) == GAS_DEPOSITS:
                self.ledger._receipts[sent.tx_hash] = replace(receipt, credited_wei=receipt.cost_wei)
                _, (sponsor, target, _) = load_contract("GasDeposits").decode_call(sent.call.data)
                wei = block.state.models[GAS_DEPOSITS].last_payment
                topics, data = REIMBURSED.encode_log((sponsor, target, sent.sender, wei))
                tx_hash = keccak(block.header.hash + target)  # that of the target's own log
                log = ChainLog(block.header.number, GAS_DEPOSITS, tuple(topics), data, tx_hash)
                self._amend_head(logs=(*self.ledger.latest_block.logs, log))

    def _amend_head(self, **changes):
        self.ledger._blocks[-1] = replace(self.ledger.latest_block, **changes)

    def _contracts_at(self, header):
        if header.hash not in self._contracts:
            block = self.ledger.get_block(header.number)
            self._contracts[header.hash] = build_mock_contracts(self.describe_contracts(block))
        return self._contracts[header.hash]
