"""The mutants: each is one small mistake that a developer could make."""

# ruff: noqa: E501 - these are lines of other files, unchanged

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

SIGNER, STEPS, DUTY, CHECKS = (
    "agent/signer/signer.py",
    "agent/node_io.py",
    "agent/duty.py",
    "agent/checks.py",
)
SERIES = "agent/series_checks.py"
RESPONSES, CERTIFIER, SESSION, DRIVER = (
    "aggregator/attempt/responses.py",
    "aggregator/attempt/certifier.py",
    "aggregator/attempt/session.py",
    "aggregator/session_driver.py",
)
KIND_OF_WORK, TIMEOUTS = "aggregator/work/base.py", "aggregator/work/timeouts.py"
NONCES, TRANSACTIONS = "hourglass/chain/transactions/nonces.py", "hourglass/chain/transactions/pricing.py"
SUBJECTS, PERMISSIONS = "messages/subjects.py", "hourglass/bus/permissions.py"
ACCESS, RENDERING = "aggregator/console/access.py", "aggregator/console/rendering.py"
EXECUTION_LIST = "aggregator/console/execution_list.py"
EXIT_CODES = "hourglass/cli/common/exit_codes.py"


@dataclass(frozen=True, slots=True)
class Mutant:
    """A change to one file, in which `old` occurs exactly once."""

    name: str
    what: str
    file: str
    old: str
    new: str
    also: tuple[tuple[str, str], ...] = ()
    """Further replacements in the same file."""
    symptom: str = ""
    """Part of the violation by which the simulator must find it."""

    @contextmanager
    def planted(self, root: Path) -> Iterator[None]:
        """Make the change in a copy of the project, and undo it. Raises ValueError if the code has changed."""
        path = root / self.file
        text = changed = path.read_text("utf-8")
        for old, new in ((self.old, self.new), *self.also):
            if text.count(old) != 1:
                raise ValueError(f"{self.name}: {self.file} has its text {text.count(old)} times")
            changed = changed.replace(old, new)
        path.write_text(changed, "utf-8")
        try:
            yield
        finally:
            path.write_text(text, "utf-8")


BYZANTINE = (
    Mutant(
        "speculative requests skip the event check",
        "a request with `certified` set gets signatures for an event that never happened",
        "agent/verification/pipeline.py",
        "    payload = await io.check_cause(_execution_origin(slot, message, snapshot))\n",
        '    is_speculative = getattr(message, "certified", None) is not None\n'
        "    payload = None if is_speculative else await io.check_cause(_execution_origin(slot, message, snapshot))\n",
        symptom="its starting event never happened",
    ),
    Mutant(
        "unverified certificates are remembered",
        "a certificate without a quorum makes operators reject all honest proposals of an attempt",
        DUTY,
        "        if not snapshot.is_speculative:\n            # The chain has started the phase",
        "        from hourglass.certificate.digests import message_hash\n"
        "        for certified in request.certified or ():\n"
        "            view, slot = snapshot.view, self.slot.in_round(certified.round)\n"
        "            about = message_hash(slot, view.operator_set, view.inputs_hash, certified.result)\n"
        "            if certified.claim[2:] == (view.reference_timestamp, about) and not self._has_responded(replace(request, certified=None)):\n"
        "                claimed = replace(view, result_hash=keccak(certified.result))\n"
        "                self.io.record_speculation_base(slot.execution_id, [(certified.phase_index, claimed)])\n"
        "        if not snapshot.is_speculative:\n            # The chain has started the phase",
        also=(("            or 2 * view.as_of > view.started_at + view.deadline\n", ""),),
        symptom="though an honest quorum was reachable",
    ),
    Mutant(
        "only aggregators check who started a stream",
        "one request makes operators work a third party's stream",
        "agent/causes.py",
        "        if (origin.is_stream or has_stream) and not await",
        "        if False and not await",
        symptom="did not authorize the stream's starter",
    ),
)
"""Mistakes that only a Byzantine aggregator exposes. `python -m mutants --simulator` hunts them without any test."""

MUTANTS = (
    *BYZANTINE,
    Mutant(
        "the signer ignores its journal",
        "it signs a second, different result for the same slot",
        SIGNER,
        "        if entry.digest != digest:\n            self._reject_equivocation(slot, entry.digest, digest)\n        return entry.attestation",
        "        if entry.digest != digest:\n            return self._sign(digest, unsigned)\n        return entry.attestation",
    ),
    Mutant(
        "signatures are released before they are on disk",
        "the journal never gets them",
        SIGNER,
        "            entry = self.journal.record_attestation(digest, self._sign(digest, unsigned))",
        "            return self._sign(digest, unsigned)",
    ),
    Mutant(
        "observations are not remembered",
        "an operator that is asked twice may give two values",
        SIGNER,
        "        return self.journal.record_observation(Observation(*fields, signed))",
        "        return Observation(*fields, signed)",
    ),
    Mutant(
        "the watermark is ignored",
        "a journal restored from an old backup is trusted for slots that it may have lost",
        SIGNER,
        "        if unsigned.began < self.journal.watermark:",
        "        if unsigned.began < 0:",
    ),
    Mutant(
        "a tick gets two values",
        "an operator signs another one in each round, and two certificates contradict each other",
        SIGNER,
        "        if not is_single_result_round(slot):",
        "        if slot.tick or not is_single_result_round(slot):",
    ),
    Mutant(
        "ticks wait for blocks",
        "where these are further apart than ticks, some are missed",
        CHECKS,
        "        return max(self.clock, self.view.as_of)",
        "        return float(self.view.as_of)",
    ),
    Mutant(
        "a restarted agent trusts any journal",
        "however long the agent was away",
        "agent/journal/freshness.py",
        "    if alive is not None and now - alive <= trusted_s:",
        "    if True:",
    ),
    Mutant(
        "all operators count the same",
        "the tally ignores their stakes",
        "hourglass/certificate/stake_tally.py",
        "        weights = self.table.operator(operator).weights\n",
        "        weights = tuple(\n            total // len(self.table.operators) for total in self.table.total_weights\n        )\n",
    ),
    Mutant(
        "the threshold is halved",
        "half of the required stake suffices",
        "hourglass/certificate/stake_tally.py",
        "        signed_weight * FULL_BASIS_POINTS >= threshold * total_weight",
        "        signed_weight * FULL_BASIS_POINTS >= threshold * total_weight // 2",
    ),
    Mutant(
        "a phase needs every signer",
        "the tally waits for all of the stake, not for the threshold",
        "hourglass/certificate/stake_tally.py",
        "            if quorum_reached(self.stake_of(digest), self.table.total_weights, self.threshold)",
        "            if self.stake_of(digest)[0] == self.table.total_weights[0]",
    ),
    Mutant(
        "bad signers are not named",
        "an aggregate that does not verify stays as it is",
        "hourglass/certificate/certification.py",
        "            return BadSignatures(tuple(operators[index] for index in bad))",
        "            return BadSignatures(tuple(operators[index] for index in bad if index < 0))",
    ),
    Mutant(
        "everybody is blamed",
        "one bad signature discards all of them",
        "hourglass/certificate/certification.py",
        "            return BadSignatures(tuple(operators[index] for index in bad))",
        "            return BadSignatures(operators)",
    ),
    Mutant(
        "points are not checked",
        "a signature may be any two numbers, on the curve or not",
        "hourglass/certificate/certification.py",
        "            return G1Point.from_bytes(data)",
        "            return G1Point(int.from_bytes(data[:32], 'big'), int.from_bytes(data[32:], 'big'))",
    ),
    Mutant(
        "an agent does not check its inputs",
        "it works on whatever payload an aggregator sends",
        CHECKS,
        "            inputs_hash(request.payload, request.dependency_results, request.trigger_data)\n            == view.inputs_hash,",
        "            True,",
    ),
    Mutant(
        "observations need no signature",
        "an aggregator can invent an operator's observation",
        "hourglass/certificate/ecdsa.py",
        "    return recover_signer(digest, observation.signature) == observation.operator",
        "    return True",
    ),
    Mutant(
        "a proposal needs no quorum of observations",
        "an aggregator can leave out the observations that it dislikes",
        CHECKS,
        "        quorum_reached(observed, table.total_weights, snapshot.view.consensus_threshold),",
        "        True,",
    ),
    Mutant(
        "strangers may observe",
        "observations from outside the operator table are accepted",
        CHECKS,
        "    if table.index_of(observation.operator) is None:\n        return Rejection(Reason.NOT_A_MEMBER, operator)\n    return reject_unless(\n        is_observation_authentic(",
        "    return reject_unless(\n        table.index_of(observation.operator) is None\n        or is_observation_authentic(",
    ),
    Mutant(
        "a second proposal in one round is accepted",
        "an aggregator can propose two different results",
        DUTY,
        "        if self._accepted.get(proposal.slot.round) in (None, _proposal_content(proposal)):",
        "        if True:",
    ),
    Mutant(
        "ticks may be left out of a series",
        "an aggregator can drop a tick that was certified",
        SERIES,
        "def check_no_ticks_omitted(",
        "def check_no_ticks_omitted(*_: object) -> None:\n    return None\n\n\ndef _check_no_ticks_omitted(",
    ),
    Mutant(
        "tick certificates are not verified",
        "an aggregator can invent a tick's value",
        STEPS,
        "        return await self._checks.verify_tick_signatures(ticks, scope, default_backend())",
        "        return True",
    ),
    Mutant(
        "reorgs are not reported",
        "the watcher drops replaced blocks but tells nobody",
        "hourglass/chain/watcher.py",
        "        return (self._rewind_to(ancestor),)",
        "        self._rewind_to(ancestor)\n        return ()",
    ),
    Mutant(
        "requests are not repeated",
        "an operator that missed the first one is never asked again",
        "aggregator/attempt/pacing.py",
        "        is_time = now >= self.next_request_at",
        "        is_time = now >= self.next_request_at and self._result_backoff == 1",
    ),
    Mutant(
        "a failed submission is not retried",
        "the certificate never reaches the contract",
        SESSION,
        "            self._submit_at = now + max(after_s, least_s)",
        "            self._submit_at = None",
    ),
    Mutant(
        "no aggregator takes over",
        "if the first in line is down, nobody submits",
        SESSION,
        "            self._submit_at = now + max(0.0, self._rotation_position() * self._leader_turn_s - passed_s)",
        "            self._submit_at = now + self._rotation_position() * 1_000_000",
    ),
    Mutant(
        "missed deadlines are not reported",
        "a phase without a quorum stays open",
        TIMEOUTS,
        "        return self.missed.values()",
        "        return ()",
    ),
    Mutant(
        "an agent answers once",
        "a lost answer is not sent again",
        DUTY,
        "            return await self._resend(request)",
        "            return None",
    ),
    Mutant(
        "any aggregator may propose in any round",
        "the turns are not checked",
        CHECKS,
        "        == expected\n        == proposal.aggregator,",
        "        == proposal.aggregator,",
    ),
    Mutant(
        "an aggregator accepts signatures for other slots",
        "such as those of an earlier attempt",
        RESPONSES,
        "        if slot != self.slot:\n            return Reason.WRONG_ATTEMPT\n",
        "",
    ),
    Mutant(
        "another result is submitted",
        "not the one that was signed",
        CERTIFIER,
        "event.digest, candidate.result, event.certificate",
        'event.digest, candidate.result + b"!", event.certificate',
    ),
    Mutant(
        "evidence is not checked",
        "an honest operator can be accused",
        DRIVER,
        "            evidence.check(self.edges.backend)",
        "            pass",
    ),
    Mutant(
        "what has failed is never tried again",
        "a reorg can reopen its phase, and nobody works on it",
        KIND_OF_WORK,
        "            progress.is_in_flight = False\n",
        "",
    ),
    # Transactions
    Mutant(
        "a nonce is used for two calls",
        "the sender looks only at the chain, not at what it has just sent",
        NONCES,
        "        return max(self.pending, self.open_nonce_limit)\n",
        "        return self.pending\n",
    ),
    Mutant(
        "a dropped transaction is not sent again",
        "the sender waits for one that no pool has",
        NONCES,
        "        if self.pending <= tracked.nonce and now - tracked.sent_at >= grace_s:\n            return NonceAction.MISSING\n",
        "",
    ),
    Mutant(
        "a replacement raises only the total fee",
        "nodes refuse it, because the priority fee must rise, too",
        TRANSACTIONS,
        "        _raise_fee(before.max_priority_fee_per_gas_wei, BUMP_PERMILLE), fresh.max_priority_fee_per_gas_wei\n",
        "        before.max_priority_fee_per_gas_wei, fresh.max_priority_fee_per_gas_wei\n",
    ),
    # Bus
    Mutant(
        "a message may come on another operator's subject",
        "only the kind of message is compared, so bus permissions protect nobody",
        SUBJECTS,
        "    if str(subject_of(message)) != subject:",
        "    if subject_of(message).verb != Subject.parse(subject).verb:",
    ),
    Mutant(
        "every node may listen to all inboxes",
        "it can read the answers that are meant for others",
        PERMISSIONS,
        '    return Permissions((*access.publishes, *api_subjects), (f"{inbox}.>",))',
        '    return Permissions((*access.publishes, *api_subjects), (f"{INBOX}.>",))',
    ),
    # Console
    Mutant(
        "pages do not escape what they show",
        "a workflow's name can run a script in a visitor's browser",
        RENDERING,
        "        autoescape=True,",
        "        autoescape=False,",
    ),
    Mutant(
        "a session of the console never ends",
        "a stolen cookie works until the token changes",
        ACCESS,
        "        return genuine and int(expires_at) > time.time()",
        "        return genuine",
    ),
    Mutant(
        "the list of executions starts at its second page",
        "page numbers start at 1, not at 0",
        EXECUTION_LIST,
        "    start = (page - 1) * PAGE",
        "    start = page * PAGE_SIZE",
    ),
    # Commands
    Mutant(
        "hours are read as minutes",
        "`--since 24h` shows 24 minutes",
        "hourglass/workflow/durations.py",
        "Fraction(3_600)",
        "Fraction(60)",
    ),
    Mutant(
        "a contract's refusal exits as unreachable",
        "scripts retry what cannot succeed",
        EXIT_CODES,
        "    if isinstance(error, RevertedError):\n        return Exit.USAGE\n",
        "",
    ),
    Mutant(
        "a result is told elsewhere before it is final",
        "an operator signs for another chain what a reorg may take back",
        "agent/report_reader.py",
        "        if required or self.confirmations:",
        "        if self.confirmations:",
    ),
    Mutant(
        "reports are signed in any slot",
        "whoever asks can spoil another report's slot",
        CHECKS,
        "            request.slot.execution_id in snapshot.signable,",
        "            True,",
    ),
    Mutant(
        "spoilers of reports are trusted again",
        "one operator with bad signatures holds up all results for other chains",
        "hourglass/extensions/delivery/jobs/report_signatures.py",
        "        collection.invalid_signers.update(certified.operators)\n",
        "",
    ),
    Mutant(
        "a chain that refuses makes consumers fail",
        "results are given up while a stake table is replaced there",
        "hourglass/extensions/delivery/contracts/remote_deliveries.py",
        "            if isinstance(found, DeliveryRefusal) and found.reason not in VERDICTS_ON_RESULT:",
        "            if isinstance(found, DeliveryRefusal) and found.reason is None:",
    ),
)
