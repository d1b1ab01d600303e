"""The Byzantine aggregator's attacks on handovers.

It requests signatures that an honest operator must not make, collects those that it gets, and sends each certificate at
the wrong time, to the wrong set or as the wrong kind of report. It also hands over validly, but late, to one chain, and
past other tables.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum
from random import Random

from hourglass.certificate.certificates import Certificate
from hourglass.certificate.digests import handover_id
from hourglass.certificate.operator_table import OperatorTable
from hourglass.certificate.slots import ObservationSlot, report_slot
from hourglass.chain.calls import Call, CallContract
from hourglass.chain.encoding.codec import load_contract
from hourglass.chain.tables.handing_over import HandOverTable, build_handover_call
from hourglass.chain.tables.own import BN254_VERIFIER, encode_snapshot
from hourglass.chain.transactions.account import Account
from hourglass.devtools.simulator.adversary.coalition import Claim, Coalition, corrupt_result, encode_outgoing
from hourglass.devtools.simulator.destination_chain import SimulatedDestinationChain
from hourglass.devtools.simulator.own_tables import OwnTables, stored_set
from hourglass.errors import ChainError
from hourglass.extensions.delivery.contracts.reports_port import DeliverReport
from hourglass.testing.fakes.bus import MemoryHub
from hourglass.testing.fakes.chain.chain import FINALITY_BLOCKS
from hourglass.testing.fakes.chain.handover_rules import LOWEST_THRESHOLD
from hourglass.testing.fakes.chain.ledger import ECDSA_VERIFIER, Ledger
from hourglass.testing.fakes.chain.own_verifier import build_reset_call
from hourglass.testing.fakes.chain.report_rules import REPORTS
from hourglass.testing.fakes.chain.verifier_state import OWN_VERIFIER
from hourglass.workflow.identifiers import (
    WORD_BYTES,
    Address,
    BasisPoints,
    InputsHash,
    OperatorSetId,
    ReferenceTimestamp,
    Round,
    StakeWeight,
)
from messages.subjects import PHASES
from messages.types import AnyReportRequest, HandoverRequest, ReportRequest
from messages.wire import decode

ATTACK_INTERVAL_RANGE_S = (0.5, 6.0)
FORGED_WEIGHT = StakeWeight(10**6)


class Request(Enum):
    """The requests that the adversary publishes."""

    EARLY = "a handover to the next finalized table, before an honest aggregator polls"
    SKIPPING = "a handover past other tables"
    UNFINALIZED = "a handover to a table that a reorg can remove"
    INVENTED = "a handover to a table that does not exist"
    BACKWARDS = "a handover to the same or an earlier table"
    EXPIRED_SIGNERS = "a handover under an expired table"
    OTHER_TABLES_SLOT = "a table in the slot of another, which would block that handover"
    OTHER_SETS_SLOT = "a table in the slot of the other set"
    OTHER_CHAINS_SLOT = "a slot that names a destination chain or another contract"
    TRANSPORTED_SET = "a handover of a set whose tables are EigenLayer's"
    TABLE_IN_REPORTS_SLOT = "a table in the slot of a result's report"
    REPORT_IN_TABLES_SLOT = "a result's report in the slot of a handover"


class Submission(Enum):
    """The transactions that the adversary sends to a destination chain."""

    RELEASE = "a valid certificate that it has withheld, to one chain"
    REPLAY = "a certificate under another table than the chain's latest"
    OTHER_CHAIN = "a handover that the other chain has accepted"
    OTHER_SET = "the other set's certificate"
    FALSE_TABLE = "a false table that only Byzantine operators have signed"
    HIDDEN_NON_SIGNERS = "the same, with a certificate that claims every operator as a signer"
    SWAPPED_TABLE = "a false table with a true table's certificate"
    REPORT_AS_HANDOVER = "the certificate of a result's report"
    HANDOVER_AS_REPORT = "a handover's certificate, to `RemoteDeliveries`"
    RESET = "a reset, although it is not the owner"


class _Impossible(Exception):
    """The chains do not yet have what an attack needs."""


def handover_slot(
    source: Ledger,
    operator_set: OperatorSetId,
    signed_under: int,
    successor: int,
    verifier: Address = OWN_VERIFIER,
) -> ObservationSlot:
    """Return the slot in which one table's operators hand over to another."""
    identifier = handover_id(verifier, operator_set, successor)
    return report_slot(source.home.chain_id, REPORTS, identifier, ReferenceTimestamp(signed_under))


def forge_table(genuine: OperatorTable, timestamp: int) -> OperatorTable:
    """Return a table in which the first operator of a genuine one has all the stake."""
    row = replace(genuine.operators[0], weights=(FORGED_WEIGHT,))
    return replace(genuine, reference_timestamp=ReferenceTimestamp(timestamp), operators=(row,))


@dataclass(slots=True, repr=False)
class HandoverAdversary:
    """Tries every attack, in random order, before it repeats any."""

    tables: OwnTables
    coalition: Coalition
    hub: MemoryHub
    remote: SimulatedDestinationChain
    relayer: Account
    random: Random
    trace: Callable[[str], None]
    counts: Counter[str]
    withholds: bool
    """True if the adversary completes no handover, so that honest aggregators must send them all."""
    is_active: bool = True
    _report_requests: list[ReportRequest] = field(default_factory=list)
    _untried: list[Request | Submission] = field(default_factory=list)

    def record_message(self, data: bytes) -> None:
        """Remember an honest aggregator's request for a result's report."""
        if isinstance(message := decode(data), ReportRequest):
            self._report_requests.append(replace(message, wanted=()))

    def tamper_with_call(self, call: Call) -> Call:
        """Return the production node's handover unchanged, falsified, or as a no-op."""
        if not isinstance(call, HandOverTable):
            return call
        tactic = "WITHHOLD" if self.withholds else self.random.choice(("HONEST", "WITHHOLD", "FALSIFY"))
        if tactic == "HONEST":
            return call
        self._record(tactic)
        if tactic == "WITHHOLD":
            return CallContract(self.relayer.address, b"")
        key, snapshot, certificate = load_contract(BN254_VERIFIER).decode_arguments("handOver", call.data)
        return build_handover_call(call.to, key, corrupt_result(snapshot), certificate)

    async def attack_forever(self) -> None:
        """Attack a random chain and set at irregular times."""
        while True:
            await asyncio.sleep(self.random.uniform(*ATTACK_INTERVAL_RANGE_S))
            if not self.is_active:
                return
            if not self._untried:
                self._untried += (*Request, *Submission)
                self.random.shuffle(self._untried)
            attack = self._untried.pop()
            target = self._pick(self.tables.destinations), self._pick(self.tables.sets)
            with suppress(_Impossible):
                if isinstance(attack, Request):
                    self._publish(self._build_request(attack, *target))
                elif attack is Submission.HANDOVER_AS_REPORT:
                    await self._deliver_handover_as_report()
                else:
                    target[0].try_send(self._build_call(attack, *target), self.relayer)
                self._record(attack.name)

    def _record(self, tactic: str) -> None:
        self.trace(tactic)
        self.counts[tactic] += 1

    def _pick[T](self, options: Iterable[T]) -> T:
        if not (listed := list(options)):
            raise _Impossible
        return self.random.choice(listed)

    def _other_set(self, operator_set: OperatorSetId) -> OperatorSetId:
        return self._pick(other for other in self.tables.sets if other != operator_set)

    # ── Requests ──────────────────────────────────────────────────────────────────────────────────────

    def _publish(self, request: AnyReportRequest) -> None:
        if not self.hub.up:
            raise _Impossible
        ((subject, data),) = encode_outgoing(request)
        self.coalition.mutator.record_message(data)
        self.hub.store(PHASES.name, subject, data)

    def _build_request(self, attack: Request, ledger: Ledger, key: OperatorSetId) -> AnyReportRequest:
        """Build a request that is valid except for what the attack changes."""
        source = self.tables.source
        tables = stored_set(source, key).tables
        final = [at for at, table in tables.items() if table.block <= source.head.number - FINALITY_BLOCKS]
        latest = stored_set(ledger, key).latest
        later = [at for at in final if at > latest]

        def request(
            signed_under: int, successor: int, slot: ObservationSlot | None = None
        ) -> HandoverRequest:
            slot = slot or handover_slot(source, key, signed_under, successor)
            return HandoverRequest(slot, key, ReferenceTimestamp(successor), (), self.relayer.address)

        if attack is Request.UNFINALIZED:
            return request(latest, self._pick(at for at in tables if at > latest and at not in final))
        if attack is Request.INVENTED:
            return request(latest, self._pick((latest + 1, source.head.timestamp + 1, 2**32 - 1)))
        # The first table has expired, and the second is the seed.
        successor = self._pick(final[2:])
        signers = self._pick(at for at in final[1:] if at < successor)
        match attack:
            case Request.EARLY:
                return request(latest, self._pick(later[:1]))
            case Request.SKIPPING:
                return request(latest, self._pick(later[1:])) if later[1:] else request(signers, final[-1])
            case Request.BACKWARDS:
                return request(successor, self._pick((signers, successor)))
            case Request.EXPIRED_SIGNERS:
                return request(final[0], successor)
            case Request.OTHER_TABLES_SLOT:
                victim = self._pick(at for at in tables if at > signers and at != successor)
                return request(signers, successor, handover_slot(source, key, signers, victim))
            case Request.OTHER_SETS_SLOT:
                return request(
                    signers, successor, handover_slot(source, self._other_set(key), signers, successor)
                )
            case Request.OTHER_CHAINS_SLOT:
                slot = handover_slot(source, key, signers, successor)
                slots = (
                    slot._replace(chain_id=ledger.home.chain_id),
                    slot._replace(state_machine=OWN_VERIFIER),
                )
                return request(signers, successor, self._pick(slots))
            case Request.TRANSPORTED_SET:
                all_tables = source.latest_block.state.tables
                other = self._pick(other for other in all_tables if other not in self.tables.sets)
                first = all_tables[other][0].reference_timestamp
                slot = handover_slot(
                    source, other, first, successor, self._pick((OWN_VERIFIER, ECDSA_VERIFIER))
                )
                return replace(request(first, successor, slot), operator_set=other)
            case Request.TABLE_IN_REPORTS_SLOT:
                report = self._pick(self._report_requests)
                return request(report.slot.attempt, final[-1], report.slot)
            case Request.REPORT_IN_TABLES_SLOT:
                report = self._pick(self._report_requests)
                return replace(report, slot=handover_slot(source, key, report.slot.attempt, max(tables)))

    # ── Transactions ──────────────────────────────────────────────────────────────────────────────────

    def _build_call(self, attack: Submission, ledger: Ledger, key: OperatorSetId) -> CallContract:
        stored = stored_set(ledger, key)
        match attack:
            case Submission.RELEASE if not self.withholds:
                claims = self._list_handovers(key)
                return self._relay(
                    key, self._pick(claim for claim in claims if claim.reference_timestamp == stored.latest)
                )
            case Submission.REPLAY:
                claims = self._list_handovers(key)
                return self._relay(
                    key, self._pick(claim for claim in claims if claim.reference_timestamp != stored.latest)
                )
            case Submission.OTHER_CHAIN:
                return self._pick(self._list_accepted_elsewhere(ledger)[-3:])
            case Submission.OTHER_SET:
                claims = self._list_handovers(self._other_set(key))
                matching = [claim for claim in claims if claim.reference_timestamp == stored.latest]
                return self._relay(key, self._pick(matching or claims))
            case Submission.REPORT_AS_HANDOVER:
                return self._relay(key, self._pick(self._list_reports()))
            case Submission.SWAPPED_TABLE:
                claim = self._pick(self._list_handovers(key)[-3:])
                false = self._forge_snapshot(key, claim.reference_timestamp, int.from_bytes(claim.result[:4]))
                return build_handover_call(OWN_VERIFIER, key, false, self._certify(claim).encode())
            case Submission.FALSE_TABLE | Submission.HIDDEN_NON_SIGNERS:
                false = self._forge_snapshot(key, stored.latest, stored.latest + 1)
                slot = handover_slot(self.tables.source, key, stored.latest, stored.latest + 1)
                terms = key, InputsHash(bytes(WORD_BYTES)), ReferenceTimestamp(stored.latest)
                certificate = self._certify(Claim(slot.in_round(Round(0)), *terms, false))
                if attack is Submission.HIDDEN_NON_SIGNERS:
                    certificate = replace(certificate, non_signer_witnesses=())
                return build_handover_call(OWN_VERIFIER, key, false, certificate.encode())
            case Submission.RESET:
                return build_reset_call(
                    key, self._forge_snapshot(key, stored.latest, stored.latest), stored.terms
                )
            case _:
                raise _Impossible

    async def _deliver_handover_as_report(self) -> None:
        report = self._pick(self._list_reports())
        handover = self._pick(self._list_handovers(report.operator_set))
        arguments = self._pick((report.result, handover.result)), self._certify(handover).encode()
        data = load_contract("RemoteDeliveries").encode_call("deliver", *arguments)
        with suppress(ChainError):
            await self.remote.send(
                DeliverReport(self.remote.address, data, execution_id=report.slot.execution_id)
            )

    def _relay(self, key: OperatorSetId, claim: Claim) -> CallContract:
        return build_handover_call(OWN_VERIFIER, key, claim.result, self._certify(claim).encode())

    def _certify(self, claim: Claim) -> Certificate:
        if not isinstance(certificate := self.coalition.build_certificate(claim), Certificate):
            raise _Impossible
        return certificate

    def _forge_snapshot(self, key: OperatorSetId, model: int, timestamp: int) -> bytes:
        genuine = self.tables.source.latest_block.state.table(key, ReferenceTimestamp(model))
        if not isinstance(genuine, OperatorTable):
            raise _Impossible
        return encode_snapshot(forge_table(genuine, timestamp))

    def _list_handovers(self, key: OperatorSetId) -> list[Claim]:
        # Only a snapshot starts with a timestamp.
        return [
            claim for claim in self._list_certified() if claim.operator_set == key and any(claim.result[:4])
        ]

    def _list_reports(self) -> list[Claim]:
        return [claim for claim in self._list_certified() if not any(claim.result[:4])]

    def _list_certified(self) -> list[Claim]:
        return self.coalition.certifiable_reports(BasisPoints(LOWEST_THRESHOLD))

    def _list_accepted_elsewhere(self, ledger: Ledger) -> list[HandOverTable]:
        other = self._pick(other for other in self.tables.destinations if other is not ledger)
        return [
            sent.call
            for block in other.stored_blocks(0, other.head.number)
            for sent, receipt in zip(block.transactions, block.receipts, strict=True)
            if receipt.succeeded and isinstance(sent.call, HandOverTable)
        ]
