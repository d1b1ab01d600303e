"""The one closed list of reasons: why anything was refused, missed, or failed.

Every refusal, miss and failure in every node carries exactly one of these. Log fields, messages, the status API,
`hourglass status` and `docs/reasons.md` all take theirs from this file, so a reason that is not here cannot be
reported, and one that is here is documented.

A reason says *whose fault* it is, because that is the operator's first question.
"""

from enum import Enum


class Fault(Enum):
    """Who has to act when a reason appears."""

    AUTHOR = "the workflow's author"
    OPERATOR = "this operator"
    AGGREGATOR = "the aggregator"
    PEER = "the sender"
    USER = "the user"
    WORLD = "whoever runs the bus, the chain endpoint or the network"
    NOBODY = "nobody"


class Reason(Enum):
    """One cause. `code` is its stable name in metrics, logs and messages."""

    code: str
    fault: Fault
    summary: str
    cause: str
    advice: str

    def __new__(cls, code: str, fault: Fault, summary: str, cause: str, advice: str) -> "Reason":
        """One row of the table below."""
        reason = object.__new__(cls)
        reason._value_ = code
        reason.code = code
        reason.fault = fault
        reason.summary = summary
        reason.cause = cause
        reason.advice = advice
        return reason

    def __str__(self) -> str:
        return self.code

    # fmt: off
    # ── Messages that cannot be read ──────────────────────────────────────────────────────────────
    OVERSIZED = (
        "oversized", Fault.PEER,
        "The message is larger than the protocol allows.",
        "Its bytes, or one of its fields, exceed the limits in docs/reference/messages.md.",
        "Ask the sender to upgrade. If many arrive, find out who floods its subject.",
    )
    MALFORMED = (
        "malformed", Fault.PEER,
        "The message cannot be decoded.",
        "It is not msgpack, or a field is missing or has the wrong type.",
        "Ignore a rare one. Otherwise ask the sender for its release; if that is current, treat it as hostile.",
    )
    UNSUPPORTED_VERSION = (
        "unsupported_version", Fault.PEER,
        "The message speaks a newer protocol version.",
        "The sender runs a later release, whose messages this node cannot read.",
        "Upgrade this node.",
    )
    UNKNOWN_MESSAGE = (
        "unknown_message", Fault.PEER,
        "The message is of an unknown kind.",
        "A later release added it, or the sender is not a Hourglass node.",
        "Upgrade this node if the sender is newer. Otherwise ignore a rare one.",
    )
    SUBJECT_MISMATCH = (
        "subject_mismatch", Fault.PEER,
        "The message's content contradicts its subject.",
        "A message for one operator, phase or execution was published on the subject of another.",
        "Check the bus permissions: each operator may publish only on its own subjects.",
    )

    # ── Requests that an agent does not follow ────────────────────────────────────────────────────
    WRONG_CHAIN = (
        "wrong_chain", Fault.PEER,
        "The request or the endpoint is for another chain.",
        "Its chain id is not the one in this node's settings.",
        "Compare `chain.chain_id` with the endpoint's. If both are right, two networks share a bus account.",
    )
    WRONG_CONTRACT = (
        "wrong_contract", Fault.PEER,
        "The request is for another contract.",
        "Its state machine or task mailbox is not the one in this node's settings.",
        "Compare `chain.state_machine` and `chain.task_mailbox` in the settings of both nodes.",
    )
    WRONG_OPERATOR_SET = (
        "wrong_operator_set", Fault.PEER,
        "The message names another operator set than the phase's.",
        "The contract assigned this phase to another operator set.",
        "Ignore a rare one. Otherwise find out who publishes it.",
    )
    WRONG_ATTEMPT = (
        "wrong_attempt", Fault.PEER,
        "The message belongs to another attempt or tick of the phase.",
        "It is a replay, or was delayed until a new attempt had started.",
        "Nothing to do.",
    )
    UNKNOWN_WORKFLOW = (
        "unknown_workflow", Fault.OPERATOR,
        "This agent has no handlers for the workflow.",
        "None of the agent's `workflows` compiles to the definition that is registered on the chain.",
        "Deploy the registered version of the workflow's code, name it under `workflows`, and restart the agent.",
    )
    UNKNOWN_EXECUTION = (
        "unknown_execution", Fault.PEER,
        "The chain does not know the execution or phase.",
        "This node's chain endpoint lags, a reorg removed the execution, or it never started.",
        "Ignore a rare one. Otherwise compare the endpoint's newest block with a block explorer's.",
    )
    PHASE_NOT_OPEN = (
        "phase_not_open", Fault.NOBODY,
        "The phase is not open.",
        "It has ended, or still waits for its dependencies or its trigger.",
        "Nothing to do. If it is frequent, compare the chain endpoint's newest block with a block explorer's.",
    )
    DEADLINE_PASSED = (
        "deadline_passed", Fault.NOBODY,
        "The phase's deadline has passed.",
        "Its time, fixed when the phase started, was over before the work was done.",
        "Nothing to do if it is rare. Otherwise raise the phase's timeout in the workflow.",
    )
    INPUTS_MISMATCH = (
        "inputs_mismatch", Fault.AGGREGATOR,
        "The request's inputs are not those that the contract fixed.",
        "The hash of the payload, a dependency's result or a trigger's data is not the phase's inputsHash.",
        "Report the aggregator that sent it to the AVS. The agent was right to refuse.",
    )
    WRONG_REFERENCE_TIMESTAMP = (
        "wrong_reference_timestamp", Fault.AGGREGATOR,
        "The message names another operator table than the contract.",
        "Its reference timestamp is not the one that the contract stored when the phase started.",
        "Report the aggregator that sent it to the AVS. The agent was right to refuse.",
    )
    NOT_A_MEMBER = (
        "not_a_member", Fault.PEER,
        "The operator is not in the operator set's table at the reference timestamp.",
        "The operator registered later, left, or has no stake or key in that table.",
        (
            "If it is your operator, check its registration and allocation, then wait for the next table: later "
            "phases use it."
        ),
    )
    TABLE_UNAVAILABLE = (
        "table_unavailable", Fault.WORLD,
        "The operator table could not be read.",
        "The chain has no table for this set and timestamp, or the endpoint did not answer.",
        "Check the chain endpoint, and that the set's stake table was published. The node tries again by itself.",
    )
    TABLE_DISABLED = (
        "table_disabled", Fault.WORLD,
        "The operator table's root has been disabled.",
        "EigenLayer withdrew the stake table that the phase uses. No certificate that refers to it is accepted.",
        "Wait for the next stake table: the phase's next attempt, or a new task, uses that one.",
    )
    TABLE_MISMATCH = (
        "table_mismatch", Fault.WORLD,
        "The operator table does not match the verifier's root.",
        "The endpoint answered from another block, or lies; or the table has a new format.",
        "Use another chain endpoint. Nothing is signed with such a table.",
    )
    TABLE_STALE = (
        "table_stale", Fault.WORLD,
        "The operator table is too old for the phase to finish.",
        "The set's maximum staleness ends before the phase's deadline.",
        "Publish a new stake table for the operator set.",
    )

    # ── Proposals ─────────────────────────────────────────────────────────────────────────────────
    WRONG_ROUND = (
        "wrong_round", Fault.PEER,
        "The proposal is for another round.",
        "It arrived too early, or after its round had ended.",
        "Nothing to do: the next round's proposer takes over.",
    )
    WRONG_PROPOSER = (
        "wrong_proposer", Fault.AGGREGATOR,
        "The proposal is not from the aggregator whose turn it is.",
        "Its signature is not by the aggregator that the round belongs to.",
        "Compare the contract's list of aggregators with the aggregators' keys.",
    )
    AGGREGATOR_UNLISTED = (
        "aggregator_unlisted", Fault.OPERATOR,
        "The contract does not list this aggregator.",
        "Its account is not in the state machine's `aggregators()`: agents refuse its proposals, and it earns nothing.",
        "Ask the contract's admin to list it, or use the listed account. Until then it submits what others leave.",
    )
    SECOND_PROPOSAL = (
        "second_proposal", Fault.AGGREGATOR,
        "The proposer sent two different proposals for one round.",
        "The proposer is faulty or hostile. Only its first proposal counts.",
        "Keep both messages and report them to the AVS: together they are proof.",
    )
    NOT_ENOUGH_OBSERVATIONS = (
        "not_enough_observations", Fault.AGGREGATOR,
        "The proposal has observations of less stake than needed.",
        "The proposer left observations out, or proposed too early.",
        "Nothing to do: the next round begins soon. If it is frequent, tell the AVS.",
    )
    DUPLICATE_OBSERVATION = (
        "duplicate_observation", Fault.AGGREGATOR,
        "The proposal counts one operator's observation twice.",
        "The proposer gave an operator more weight than its stake.",
        "Report the aggregator that sent it to the AVS. The agent was right to refuse.",
    )
    FORGED_OBSERVATION = (
        "forged_observation", Fault.PEER,
        "An observation's signature is not its operator's.",
        "It was invented, altered on the way, or signed with another key than the registered one.",
        "If it is your operator, compare `operator_key` with the registered address. Otherwise tell the AVS.",
    )
    REDUCER_FAILED = (
        "reducer_failed", Fault.AUTHOR,
        "The reducer cannot reduce these observations.",
        "It raised an exception: values are out of range, of the wrong type, or do not agree.",
        "See the agent's log for the traceback, and test the reducer with the recorded observations.",
    )
    REDUCER_UNKNOWN = (
        "reducer_unknown", Fault.AUTHOR,
        "The agent does not have the phase's reducer.",
        (
            "For gRPC performers the agent reduces, but the workflow names a custom reducer or one that needs the "
            "values' type."
        ),
        "Use a reducer of docs/developers/performers.md, or give the agent the Python workflow.",
    )

    NOT_AHEAD = (
        "not_ahead", Fault.NOBODY,
        "The phase is worked once the chain has started it.",
        (
            "Its code reads the chain or the deadline, its condition looks at more than results, or the operator's "
            "release, performer, endpoint or state machine takes no phase ahead of its start."
        ),
        "Nothing to do: it takes a block longer than phases that need nothing but earlier results.",
    )
    BUILT_ON_ANOTHER = (
        "built_on_another", Fault.NOBODY,
        "The operator has worked a later phase on another result of this one.",
        "That result has its quorum's certificate, which the chain has not taken yet.",
        "Nothing to do: whoever collects signatures finds the earlier ones.",
    )

    # ── Ticks and series ──────────────────────────────────────────────────────────────────────────
    WRONG_TICK = (
        "wrong_tick", Fault.PEER,
        "The phase has no such tick.",
        "The message names a tick after the last one, or the phase has no ticks.",
        "Ask the sender to upgrade. If its release is current, it is faulty or hostile.",
    )
    TICK_NOT_DUE = (
        "tick_not_due", Fault.PEER,
        "The tick is not due yet.",
        "The sender's clock is ahead of this node's, or this node is of an earlier release and waits for a block.",
        "Nothing to do: it is asked for again. If it is frequent, have both machines set their clocks by NTP.",
    )
    TICK_MISSED = (
        "tick_missed", Fault.WORLD,
        "The tick ended without a quorum.",
        (
            "Too few operators answered before the next tick was due. An operator that says so itself was down, or "
            "its handler is slower than the interval."
        ),
        "Ignore a rare one: the phase goes on with a gap. Otherwise see who did not answer, or lengthen the interval.",
    )
    TICK_SIGNED = (
        "tick_signed", Fault.WORLD,
        "The signer refused to sign a second value for one tick.",
        "Too few operators signed an earlier round's proposal, and a later one has other observations.",
        "Ignore a rare one: the phase goes on, at worst with a gap. If it is frequent, compare the machines' clocks.",
    )
    RESULT_SIGNED = (
        "result_signed", Fault.WORLD,
        "The signer refused to sign a second result for a phase that it had signed speculatively.",
        "A speculative result was not mined, and the handler or the next proposal now gives another one.",
        "Ignore a rare one: the agent repeats its first result, or signs the next round's proposal.",
    )
    TICK_NOT_CERTIFIED = (
        "tick_not_certified", Fault.AGGREGATOR,
        "The proposal calls a tick certified that is not.",
        "Its signers have too little stake, or their joint signature is invalid.",
        "Report the aggregator that sent it to the AVS. The agent was right to refuse.",
    )
    TICK_LEFT_OUT = (
        "tick_left_out", Fault.AGGREGATOR,
        "The proposed series leaves out a tick that has its quorum.",
        "The proposer did not know the tick, or hides it.",
        "Nothing to do: the next round's proposer takes over. If it is frequent, tell the AVS.",
    )
    SERIES_NOT_OVER = (
        "series_not_over", Fault.AGGREGATOR,
        "The proposed series is not over yet.",
        "Ticks are still due, or one may still be certified. The proposer's clock may be ahead of this node's.",
        "Nothing to do: it is proposed again. If it is frequent, have both machines set their clocks by NTP.",
    )
    WRONG_SERIES = (
        "wrong_series", Fault.AGGREGATOR,
        "The proposed series does not follow from its ticks.",
        "Its ticks are out of order or lack a value, or it ends too early or too late.",
        "Report the aggregator that sent it to the AVS. The agent was right to refuse.",
    )
    RESULT_NOT_FINAL = (
        "result_not_final", Fault.NOBODY,
        "This operator's endpoint does not hold the result as finally as another chain needs it.",
        "Its block is not finalized or lacks confirmations, a reorg removed it, or its consumer was changed.",
        "Nothing to do: the agent is asked again. If other operators see it, replace this node's chain endpoint.",
    )
    REPORT_EXPIRED = (
        "report_expired", Fault.WORLD,
        "The report to another chain has expired.",
        "A signed report is valid for an hour at most, and is renewed for 30 days after its phase started.",
        "Aggregators renew it; by hand, request a new report. After 30 days, execute the workflow again.",
    )
    EVENT_UNSEEN = (
        "event_unseen", Fault.WORLD,
        "This operator does not see the event that started the execution.",
        "This node's endpoint lags, a reorg removed the event, it never happened, or it is older than the schedule.",
        "Nothing to do: the agent looks again. If other operators see the event, replace this node's chain endpoint.",
    )
    STARTED_BEFORE_EVENT = (
        "started_before_event", Fault.USER,
        "The execution started before its event.",
        "Its starter knew the transaction's hash in advance, or a reorg moved the event to a later block.",
        "Nothing to do if a schedule started it: aggregators start another. Otherwise execute the workflow again.",
    )
    EVENT_TOO_OLD = (
        "event_too_old", Fault.USER,
        "The execution started more than a day after its event.",
        "Consumers would take the result for an old event as the latest one.",
        "To act on the event anyway, have the workflow's creator execute the workflow with the same payload.",
    )
    CONDITION_UNMET = (
        "condition_unmet", Fault.NOBODY,
        "The phase's condition does not hold.",
        "This operator checks it, and signs only once it holds.",
        "Nothing to do: operators check again. If a source triggers the phase: `hourglass workflow trigger`.",
    )
    CONDITION_RULED_OUT = (
        "condition_ruled_out", Fault.NOBODY,
        "Earlier results rule out the phase's condition.",
        "The condition depends on certified results, so the contract decided it before the phase started.",
        "Nothing to do if that was intended. `skip_if_unmet=True` lets the workflow continue without the phase.",
    )
    START_UNAUTHORIZED = (
        "start_unauthorized", Fault.NOBODY,
        "The workflow's creator did not authorize this execution.",
        "A third party started this stream, or the upstream execution whose result started this one through `after`.",
        (
            "To accept an account's executions, the creator names it with `Deliveries.setStarter`. If the creator's "
            "own schedule is rejected, compare the agent's `chain.deliveries` and `chain.schedules` with the network's."
        ),
    )
    STARTERS_UNKNOWN = (
        "starters_unknown", Fault.OPERATOR,
        "This agent cannot see whom the workflow's creator has authorized.",
        (
            "An account other than the creator started this stream, or an execution upstream of `after`. The agent's "
            "settings lack the contracts that record the creator's schedules and starters."
        ),
        "Set `chain.deliveries` and `chain.schedules` to what the network's file says, and restart the agent.",
    )
    DELIVERIES_UNKNOWN = (
        "deliveries_unknown", Fault.OPERATOR,
        "This agent cannot see whether a result was delivered.",
        "The phase waits for a delivery, and the agent's settings lack the `Deliveries` contract, or the other chain.",
        "Set `chain.deliveries`, or `chains`, to what the network's file says, and restart the agent.",
    )

    # ── Signing ───────────────────────────────────────────────────────────────────────────────────
    WOULD_EQUIVOCATE = (
        "would_equivocate", Fault.OPERATOR,
        "The signer refused to sign a second result for one slot.",
        "The handler returned another result than before, or somebody asks for two.",
        "Nothing is lost. Make the handler deterministic. Never delete the journal: it protects your stake.",
    )
    BELOW_WATERMARK = (
        "below_watermark", Fault.OPERATOR,
        "The signer refused: the attempt began before the journal is known to be complete.",
        "The journal is new, was restored from a copy, or was unused for longer than `journal_trusted_s`.",
        "Nothing to do: the agent signs whatever begins from now on.",
    )
    EQUIVOCATED = (
        "equivocated", Fault.OPERATOR,
        "An operator signed two results for one slot, or for rounds that share one result.",
        "It runs twice with one key and two journals, its journal was lost or restored, or it is hostile.",
        "Anybody with the evidence can submit it: `hourglass evidence submit`.",
    )
    EVIDENCE_VOID = (
        "evidence_void", Fault.PEER,
        "The evidence does not prove that an operator double-signed.",
        "A field was altered, a key is wrong, the statements do not conflict, or the operator had not committed.",
        "See which check failed. Nobody can be slashed for it.",
    )
    KEY_IN_USE = (
        "key_in_use", Fault.OPERATOR,
        "Another process on this host already signs with this key.",
        "An agent was started twice, perhaps with two journals.",
        "Stop one of them, and keep its journal: two agents with one key get the operator slashed.",
    )
    BUS_KEY_SHARED = (
        "bus_key_shared", Fault.OPERATOR,
        "Another process takes this agent's requests from the bus.",
        "A second agent runs with the same keys, perhaps on another host; or somebody else has the bus key.",
        "Stop one of them, and keep its journal: two agents with one key get the operator slashed.",
    )
    KEY_MISSING = (
        "key_missing", Fault.OPERATOR,
        "This operator has no key for the phase's operator set.",
        "The agent's settings have no key for this set, or one on the wrong curve.",
        "Give the set its `bls_key` or `ecdsa_key` under `operator_sets`.",
    )
    KEY_UNREGISTERED = (
        "key_unregistered", Fault.OPERATOR,
        "The agent's key is not the one registered for the operator set.",
        "The settings have another set's key. Or the key was changed: phases that began before still need the old one.",
        "Compare `hourglass keys show` with the registration, and give the set its own key under `operator_sets`.",
    )
    JOURNAL_UNAVAILABLE = (
        "journal_unavailable", Fault.OPERATOR,
        "The signer's journal cannot be read or written.",
        (
            "The disk is full or fails, another agent has locked the journal, or it is damaged, older than its mark "
            "or another operator's."
        ),
        "Correct what the detail names. The agent signs nothing until then. Never start with an empty journal instead.",
    )
    SIGNER_UNREACHABLE = (
        "signer_unreachable", Fault.OPERATOR,
        "The remote signer does not answer.",
        "It is down, its address or authority is wrong, or its time limit is too short.",
        "Start it or correct its settings. Nothing was signed; the aggregator asks again.",
    )
    SIGNER_REFUSED = (
        "signer_refused", Fault.OPERATOR,
        "The remote signer refuses to sign.",
        "It does not have the key, the key is locked, or the API key or password is wrong.",
        "Check that the signer has this key, and that the credentials belong to it.",
    )
    SIGNER_FALSE = (
        "signer_false", Fault.OPERATOR,
        "The remote signer's answer is not a signature by this key, and was discarded.",
        "The settings name another key, or the signer is damaged or hostile.",
        "Compare the key in the settings with the signer's.",
    )

    # ── Handlers ──────────────────────────────────────────────────────────────────────────────────
    HANDLER_FAILED = (
        "handler_failed", Fault.AUTHOR,
        "The handler raised an exception.",
        "The workflow's code has a bug, or a source that it reads was unavailable.",
        "See the agent's log for the traceback.",
    )
    HANDLER_TIMED_OUT = (
        "handler_timed_out", Fault.AUTHOR,
        "The handler did not return in time.",
        "It waits for a slow source, or needs longer than the phase's timeout or `handler_timeout_s`.",
        "Limit the time for each source in the handler, or raise the timeout that is too short.",
    )
    HANDLER_WRONG_TYPE = (
        "handler_wrong_type", Fault.AUTHOR,
        "The handler returned a value of the wrong type.",
        "The value is out of range, or not of the type in the handler's annotation.",
        "Return what the annotation says.",
    )
    RESULT_TOO_LARGE = (
        "result_too_large", Fault.AUTHOR,
        "The value is larger than the protocol allows.",
        "A result, observation or tick's value exceeds its limit in docs/reference/phases.md.",
        "Return a hash or a summary, and publish the data elsewhere.",
    )
    SECRET_IN_RESULT = (
        "secret_in_result", Fault.AUTHOR,
        "The value contains one of the operator's secrets, so it was neither signed nor published.",
        "A handler or reducer returned a key, password or token from the operator's settings.",
        "Keep it out of the value. If it is not secret, the operator repeats it in a variable named `PUBLIC_…`.",
    )
    NO_CHAIN = (
        "no_chain", Fault.USER,
        "The handler reads the chain, and none is available here.",
        (
            "It runs in a gRPC performer, in another process, in a test without contracts, or in a replay without a "
            "network."
        ),
        "Have agents run the workflow (`workflows`); give a test `chain={…}`, and a replay `--network`.",
    )
    STATE_UNAVAILABLE = (
        "state_unavailable", Fault.OPERATOR,
        "The chain endpoint no longer has the state that the handler reads.",
        "A phase reads the state at one block, and many endpoints keep only the last 128 blocks.",
        "Use an archive node, or read in a phase that starts later.",
    )
    BLOCK_REPLACED = (
        "block_replaced", Fault.NOBODY,
        "A reorg replaced the block that the handler reads.",
        "The handler began on a block that no longer belongs to the chain.",
        "Nothing to do: it runs again with the new block. `chain.confirmations` makes this rarer.",
    )
    TOO_MANY_READS = (
        "too_many_reads", Fault.AUTHOR,
        "The handler reads more from the chain than one call may.",
        "It exceeds a limit in docs/developers/write-a-workflow.md: reads, bytes or blocks.",
        "Read less, spread it over several phases, or let a contract sum it up in one call.",
    )
    PERFORMER_CRASHED = (
        "performer_crashed", Fault.OPERATOR,
        "The process that runs the handlers died.",
        "It ran out of memory, was killed, or the code ended the interpreter.",
        "It restarts for the next request. See the agent's log for its last output.",
    )
    PERFORMER_UNREACHABLE = (
        "performer_unreachable", Fault.OPERATOR,
        "The performer does not answer.",
        "Nothing listens at its address, its health check is not SERVING, or it is restarting.",
        (
            "See the performer's own log, and check `performer` in the agent's settings. The agent restarts what it "
            "started."
        ),
    )
    PERFORMER_WRONG_ANSWER = (
        "performer_wrong_answer", Fault.AUTHOR,
        "The performer's answer does not fit the request.",
        "It has another task id, or its result does not have the format of the phase's type.",
        "Answer with the request's task id, and in the format of docs/developers/performers.md.",
    )
    PERFORMER_UNSUITED = (
        "performer_unsuited", Fault.OPERATOR,
        "The server at the performer's address cannot do this work.",
        "It is another service, requires credentials, or is too old for the phase's payload.",
        "Check the address and the performer's release.",
    )
    TASK_POSES_AS_PHASE = (
        "task_poses_as_phase", Fault.PEER,
        "A plain task's payload imitates a phase's.",
        "Its creator used the prefix of phases, so that the performer would mistake the task for one.",
        "Nothing to do: the performer never got it.",
    )

    # ── Answers an aggregator does not count ──────────────────────────────────────────────────────
    DUPLICATE = (
        "duplicate", Fault.NOBODY,
        "The same answer was already counted.",
        "The bus delivered it twice, or the agent answered a repeated request.",
        "Nothing to do.",
    )
    CONFLICTING = (
        "conflicting", Fault.PEER,
        "The operator gave two different answers for one slot.",
        "Two agents run with one key and separate journals, or the operator is hostile.",
        "If it is your operator, stop the second agent now: this is slashable. Otherwise tell the AVS.",
    )
    LATE = (
        "late", Fault.PEER,
        "The answer arrived after the phase was decided.",
        "The operator was slower than the quorum. Its answer counts as in time if it came before the result was mined.",
        "Nothing to do if it is rare. Otherwise compare the agent's latency with the others'.",
    )
    FLOODING = (
        "flooding", Fault.PEER,
        "The operator sent too many different answers.",
        "It is faulty or hostile. Further answers for this slot are dropped.",
        "If it is your operator, look for a loop or a stolen key.",
    )
    OUTVOTED = (
        "outvoted", Fault.PEER,
        "The operator signed another value than the quorum.",
        "Its data source or workflow version differs from the others', or it lies.",
        "Compare its result with the certified one, and its workflow with the registered version.",
    )
    INVALID_POINT = (
        "invalid_point", Fault.PEER,
        "A curve point is invalid.",
        "It is not on the curve, not in the subgroup, out of range, or the identity.",
        "Check the sender's key and library: correct code never produces such a point.",
    )
    INVALID_SIGNATURE = (
        "invalid_signature", Fault.PEER,
        "The BLS signature does not verify.",
        "It was made with another key than the registered one, or for another digest.",
        "If it is your operator, compare the agent's BLS key with the registered one.",
    )
    NO_ANSWER = (
        "no_answer", Fault.OPERATOR,
        "The operator did not answer.",
        "Its agent is down, cut off from the bus, or still working.",
        (
            "Check that the agent runs and reaches the bus. If no operator answers, check the aggregator's bus "
            "permissions."
        ),
    )
    NOT_RECEIVED = (
        "not_received", Fault.OPERATOR,
        "The operator's agent never received the request.",
        "It is down, cannot reach the bus, or the bus does not admit it.",
        "Check that the agent runs, and see what its log says about the bus.",
    )
    STILL_WORKING = (
        "still_working", Fault.AUTHOR,
        "The operator is still working on its answer.",
        "Its handler takes long, or waits for a slow source or performer.",
        "If it misses phases, look for the slow source, or give the phase more time.",
    )
    DISAGREED = (
        "disagreed", Fault.AUTHOR,
        "The operator signed another value than most, and none has a quorum.",
        "The handler is not deterministic, or its sources, version or settings differ between operators.",
        "Make the handler deterministic, or let operators agree first in a `coordination` phase with a reducer.",
    )
    QUORUM_NOT_REACHED = (
        "quorum_not_reached", Fault.NOBODY,
        "Too little stake signed one result before the deadline.",
        "Operators did not answer, refused or disagreed.",
        "See each operator's own reason beside it.",
    )
    TASK_EXPIRED = (
        "task_expired", Fault.OPERATOR,
        "The task ended before enough stake had signed one result.",
        "Too few operators answered, or their answers differ. The mailbox accepts no result any more.",
        "See `operators` in the aggregator's status for who did not sign. The refund collector may reclaim the fee.",
    )
    TASK_TOO_NEW = (
        "task_too_new", Fault.NOBODY,
        "The task cannot take a result in the block that created it.",
        "Operators were faster than the next block.",
        "Nothing to do: the result is sent again.",
    )
    MAILBOX_UNSUITED = (
        "mailbox_unsuited", Fault.OPERATOR,
        "The task mailbox uses a format that this release does not sign.",
        "It is EigenLayer's mailbox from before v1.8.1, whose message hash omits the task, or another contract.",
        "Set `chain.task_mailbox` to a mailbox of v1.8.1 or later. Answers to an earlier one can be replayed.",
    )
    TASK_UNKNOWN = (
        "task_unknown", Fault.PEER,
        "The mailbox does not have this task.",
        "This node's endpoint lags, a reorg removed the task, or somebody invented it.",
        "Ignore a rare one. Otherwise check that all nodes name the same mailbox and chain.",
    )
    INBOX_FULL = (
        "inbox_full", Fault.WORLD,
        "A node dropped a message because its inbox was full.",
        "Messages arrive faster than the node handles them: a flood, or too little CPU.",
        "Nothing to do if it is rare: they are asked for again. Otherwise add capacity, or find out who floods.",
    )

    # ── Phases that no operator kept from their result ────────────────────────────────────────────
    NOT_ASKED = (
        "not_asked", Fault.AGGREGATOR,
        "No aggregator asked the operators about the phase.",
        "All aggregators are down, cut off from the bus or the chain, or serve another contract.",
        "Start an aggregator: it takes up every open phase.",
    )
    NOT_PROPOSED = (
        "not_proposed", Fault.AGGREGATOR,
        "Enough stake observed, and operators got no proposal that they could sign.",
        "The aggregators whose turn it was are down, or their proposals were lost or refused.",
        "Check that every aggregator on the contract's list runs, and what its log says about the phase.",
    )
    NOT_MINED = (
        "not_mined", Fault.AGGREGATOR,
        "Enough stake signed, and no certificate was mined in time.",
        "The quorum came in the last seconds, or the aggregators' transactions were late.",
        "See the aggregators' logs for their transactions. If the quorum came late, raise the phase's timeout.",
    )
    FORGOTTEN = (
        "forgotten", Fault.NOBODY,
        "Nobody remembers who answered.",
        "The chain keeps results and deadlines. Aggregators forget answers when they restart, and the bus after a day.",
        "Name another aggregator or the bus in the network's file, or read the operators' logs with `--log`.",
    )

    # ── Transactions ──────────────────────────────────────────────────────────────────────────────
    ALREADY_DECIDED = (
        "already_decided", Fault.NOBODY,
        "The contract already has this phase's result.",
        "Another aggregator was first.",
        "Nothing to do.",
    )
    CERTIFICATE_REJECTED = (
        "certificate_rejected", Fault.AGGREGATOR,
        "The contract refuses the certificate.",
        "Its signature, witnesses or reference timestamp do not match the verifier's.",
        "Report it with the execution's id: this aggregator has a bug.",
    )
    TOO_MUCH_GAS = (
        "too_much_gas", Fault.WORLD,
        "The call needs more gas than the chain allows in one transaction.",
        "The certificate needs a proof for each missing operator, or a long result or large workflow must be stored.",
        "Bring missing operators back: each that signs makes the certificate cheaper. Or store less on the chain.",
    )
    THRESHOLD_NOT_MET = (
        "threshold_not_met", Fault.AGGREGATOR,
        "The certificate carries less stake than the phase's threshold.",
        "The aggregator submitted it before enough operators had signed.",
        "Report it with the execution's id: this aggregator has a bug.",
    )
    CALL_REFUSED = (
        "call_refused", Fault.USER,
        "The contract refuses the call.",
        "The call breaks one of its rules. The error's name says which.",
        "Correct the call. docs/reference/errors.md explains each error.",
    )
    CONSUMER_FAILED = (
        "consumer_failed", Fault.AUTHOR,
        "The consumer contract did not accept the result.",
        "It reverts, uses up its gas limit or does not exist. Its own error says more. The phase itself is complete.",
        (
            "Correct the contract, or set another one with `setConsumer`. `hourglass workflow deliver` sends the "
            "result by hand."
        ),
    )
    NOT_DUE = (
        "not_due", Fault.NOBODY,
        "The schedule has nothing to start now.",
        "Its next start is later, it is paused, or it waits for the previous execution.",
        "Nothing to do: `hourglass schedule show` says what comes next.",
    )
    SCHEDULE_UNPAID = (
        "schedule_unpaid", Fault.USER,
        "The schedule cannot pay for a start.",
        "Its deposit is used up, it has reached its daily limit, or gas costs more than it pays.",
        "Its owner adds ether with `hourglass schedule deposit`, or raises the limit with `hourglass schedule limit`.",
    )
    SCHEDULE_RUNS_DRY = (
        "schedule_runs_dry", Fault.USER,
        "The schedule's deposit lasts only a few days.",
        "At its present rate of starts the deposit is soon used up.",
        "Its owner adds ether with `hourglass schedule deposit`.",
    )
    SCHEDULE_UNSERVED = (
        "schedule_unserved", Fault.AGGREGATOR,
        "Nobody starts the schedule's due execution.",
        "All aggregators are down, or their settings lack `chain.schedules`.",
        "Start an aggregator with `chain.schedules`. Until then anybody can call the schedule's `start()`.",
    )
    DELIVERY_UNPAID = (
        "delivery_unpaid", Fault.AUTHOR,
        "Nobody pays for the delivery of this result.",
        "The workflow's creator provides too little for today, and this aggregator delivers only if it is paid.",
        "Provide more with `hourglass fees deposit` and `fees allow`, or set the aggregator's `deliver_unpaid: true`.",
    )
    FEED_UNPAID = (
        "feed_unpaid", Fault.AUTHOR,
        "The aggregator does not pay for this feed's updates.",
        "Nobody pays their gas back, so an aggregator updates only the feeds of creators that its settings name.",
        "Have the workflow's creator named in an aggregator's `feeds_of`, or run `hourglass stream --feed` yourself.",
    )
    PAUSED = (
        "paused", Fault.WORLD,
        "The state machine is paused.",
        "One of its pausers stopped registrations, starts, triggers and submissions. Deadlines go on.",
        "Wait, and ask the contract's admin.",
    )
    FEE_NOT_MET = (
        "fee_not_met", Fault.USER,
        "The call does not pay its exact fee.",
        "The fee vault's price has changed, or ether was sent although there is no vault.",
        "Ask for the price again, and pay that.",
    )
    TRIGGER_DATA_INVALID = (
        "trigger_data_invalid", Fault.USER,
        "The trigger's data does not fit its condition.",
        "It is too long, or not encoded as the condition's type requires.",
        "Encode it as docs/reference/triggers.md says.",
    )
    NOT_WAITING = (
        "not_waiting", Fault.NOBODY,
        "The phase does not wait for a trigger.",
        "It was triggered already, has ended, or its operators check the condition themselves.",
        "Nothing to do.",
    )
    EXECUTION_CANCELLED = (
        "execution_cancelled", Fault.USER,
        "The execution was cancelled by its initiator.",
        "No further result is accepted. What was paid for the remaining phases goes back to the payer's credit.",
        "Start another execution if the work is still wanted.",
    )
    DEADLINE_NOT_PASSED = (
        "deadline_not_passed", Fault.NOBODY,
        "The phase's deadline has not passed yet.",
        "Somebody tried to end the phase before its deadline by the chain's clock.",
        "Nothing to do: it is tried again after the deadline.",
    )
    REQUIRED_STAKE_NOT_MET = (
        "required_stake_not_met", Fault.AUTHOR,
        "The operator set has less stake than the phase requires.",
        "The stake in its newest table is zero, or below the workflow's required stake.",
        "Lower the phase's required stake, or wait for more operators.",
    )
    BN254_ENDED = (
        "bn254_ended", Fault.AUTHOR,
        "The contract no longer accepts signatures by BN254 keys.",
        "The phase's operator set uses BN254 keys, and the admin's last second for them has passed.",
        "Register the workflow for an operator set with ECDSA keys: docs/operators/leave-bn254.md.",
    )
    TRANSACTION_REVERTED = (
        "transaction_reverted", Fault.WORLD,
        "The transaction was mined and reverted.",
        "The chain's state changed between simulation and inclusion, most often because another node was first.",
        "See the revert reason beside it. `hourglass status` shows what the contract has now.",
    )
    TRANSACTION_FAILED = (
        "transaction_failed", Fault.WORLD,
        "The transaction could not be sent or was not mined in time.",
        "The endpoint refused it, the fee was too low, or the account lacks ether.",
        (
            "Check the account's balance and the endpoint. The node goes on with the same transaction, and never pays"
            " twice."
        ),
    )
    NONCE_USED = (
        "nonce_used", Fault.WORLD,
        "The account's nonce was already used.",
        "Another program uses the same key, or the endpoint lags.",
        "Give every node an account of its own. The node sends again with the next nonce if that is still needed.",
    )
    REPLACEMENT_UNDERPRICED = (
        "replacement_underpriced", Fault.WORLD,
        "The transaction offers too little to replace the pending one with its nonce.",
        "Nodes require a tenth more, and another program or an earlier run offered nearly as much.",
        "Nothing to do: the node offers more, up to `chain.max_fee_gwei`.",
    )
    INSUFFICIENT_FUNDS = (
        "insufficient_funds", Fault.OPERATOR,
        "The account's ether does not cover the transaction.",
        "Its balance is below the gas limit times the offered fee, plus the call's own payment.",
        "Send ether to the account. The node then continues by itself.",
    )
    FEE_TOO_LOW = (
        "fee_too_low", Fault.WORLD,
        "The chain's base fee is above this node's limit.",
        "The base fee exceeds `chain.max_fee_gwei`, or has risen above the offered fee.",
        "Wait until it falls, or raise `chain.max_fee_gwei`.",
    )
    SPEND_CAPPED = (
        "spend_capped", Fault.OPERATOR,
        "The daily budget for gas is used up.",
        "Transactions of the last 24 hours, pending ones included, reach `chain.budget_ether_per_day`.",
        "Wait: the node continues once older costs are 24 hours old. Or raise the budget and restart.",
    )
    STRANGERS_CAPPED = (
        "strangers_capped", Fault.NOBODY,
        "Strangers have used up what this aggregator pays for them in a day.",
        "Gas for free executions that neither the creator nor a trusted account started reaches its daily limit.",
        "Wait: it goes on within 24 hours. Or see docs/operators/run-an-aggregator.md#what-strangers-can-cost.",
    )
    STREAM_DECLINED = (
        "stream_declined", Fault.NOBODY,
        "Nobody answers for this stream, so operators are not asked to work it.",
        "Neither the workflow's creator nor an account that they trust has started it, and it takes work for days.",
        "Start it by the creator's account or schedule, or have the creator trust the account (`setStarter`).",
    )
    FEE_CAPPED = (
        "fee_capped", Fault.OPERATOR,
        "The chain endpoint refuses so high a fee.",
        "The gas limit times the offered fee exceeds the endpoint's own cap, 1 ether in geth.",
        "Raise the cap (geth: `--rpc.txfeecap`), use another endpoint, or lower `chain.max_fee_gwei`.",
    )

    # ── Nodes ─────────────────────────────────────────────────────────────────────────────────────
    STARTING = (
        "starting", Fault.NOBODY,
        "The node is still starting.",
        "It waits for the bus or the chain, or reads the chain's history.",
        "Wait. If it takes long, see the node's log.",
    )
    STOPPING = (
        "stopping", Fault.NOBODY,
        "The node is stopping, and takes no new work.",
        "It finishes its work for at most `stop_grace_s`.",
        "Nothing to do: its successor or another node takes over.",
    )
    CLOCK_WRONG = (
        "clock_wrong", Fault.OPERATOR,
        "This machine's clock is wrong.",
        "It differs from the bus server's clock, or the newest block is from its future.",
        "Set it, and use NTP. If every node says so, set the bus server's.",
    )
    BUSY = (
        "busy", Fault.OPERATOR,
        "The node takes no new work until it has finished some.",
        "Requests arrive faster than handlers, chain and bus can serve them.",
        "Look for a slow handler or endpoint. If there is none, add capacity.",
    )

    # ── The edges ─────────────────────────────────────────────────────────────────────────────────
    CHAIN_UNREACHABLE = (
        "chain_unreachable", Fault.WORLD,
        "The chain endpoint does not answer.",
        "It is down, refuses the connection, or is too slow.",
        "Check `chain.rpc_url`, and that the endpoint is up. The node misses phases until then.",
    )
    RATE_LIMITED = (
        "rate_limited", Fault.OPERATOR,
        "The chain endpoint takes no more requests for now.",
        "This node, or others with the same key, have asked more than the provider allows.",
        "Raise the limit with the provider, or add another one's endpoint to `chain.fallback_rpc_urls`.",
    )
    ENDPOINT_REFUSED = (
        "endpoint_refused", Fault.WORLD,
        "The chain endpoint refuses the request.",
        "It limits ranges, lacks the method, or does not have the block.",
        "See the endpoint's message. If it continues, use another endpoint.",
    )
    ENDPOINTS_DISAGREE = (
        "endpoints_disagree", Fault.WORLD,
        "Two chain endpoints give different answers about one block.",
        "One of them lies, is damaged, or follows another fork.",
        (
            "Find out which one is wrong (the log names it), and replace it. Nothing is signed without a quorum of "
            "endpoints."
        ),
    )
    ENDPOINT_LAGS = (
        "endpoint_lags", Fault.WORLD,
        "The chain endpoint lacks the newest blocks.",
        (
            "It is still synchronising, has stopped, or is cut off from its peers. Or the chain itself has stopped, or "
            "this machine's clock is ahead."
        ),
        "Nothing to do if there is a fallback endpoint. Otherwise replace it if a block explorer has newer blocks.",
    )
    CONTRACT_MISSING = (
        "contract_missing", Fault.USER,
        "There is no such contract at the configured address.",
        "The address or the chain is wrong.",
        "Check `chain.state_machine`, and the endpoint's chain id.",
    )
    CONTRACT_OUTDATED = (
        "contract_outdated", Fault.USER,
        "The state machine is of an older release, and lacks a function.",
        "The workflow uses a feature that only later contracts have.",
        "Upgrade the state machine as docs/contracts.md says, or do without the feature.",
    )
    NO_FEE_VAULT = (
        "no_fee_vault", Fault.USER,
        "There are no fees to pay, claim or withdraw.",
        "The state machine has no fee vault, which is optional.",
        (
            "Nothing to do: executions cost gas only. Name an earlier vault with `--vault`, or add one as "
            "docs/contracts.md says."
        ),
    )
    BUS_UNREACHABLE = (
        "bus_unreachable", Fault.WORLD,
        "The bus does not answer.",
        (
            "NATS is down, restarting or too slow, a stream has no leader, the network is cut, or no aggregator has "
            "created the streams yet."
        ),
        "Check `bus.url`, and that the server runs with JetStream. In a cluster, ask each server's `/healthz`.",
    )
    BUS_DENIED = (
        "bus_denied", Fault.OPERATOR,
        "The bus refused the operation.",
        "The server does not know this node's key, or the key has no permission for the subject that the detail names.",
        "Send the public key that `hourglass bus key` prints to whoever runs the bus. `hourglass bus init` admits it.",
    )
    BUS_UNTRUSTED = (
        "bus_untrusted", Fault.USER,
        "The bus server's certificate is not valid, or it offers no TLS.",
        "`bus.tls.ca_file` is another authority's, the certificate is for another host name, or TLS is off.",
        "Get the authority's file from whoever runs the bus, and use the certificate's host name in `bus.url`.",
    )
    BUS_CERTIFICATE_EXPIRED = (
        "bus_certificate_expired", Fault.WORLD,
        "The bus server's certificate has expired, or is not valid yet.",
        "Nobody has renewed it, or this machine's clock is wrong.",
        "Whoever runs the bus renews it with `hourglass bus renew`. If other nodes connect, set this machine's clock.",
    )
    BUS_FULL = (
        "bus_full", Fault.WORLD,
        "The bus stores no more messages.",
        "The server's disk is full, or has reached `max_file_store`.",
        (
            "Make room or raise `max_file_store`, then restart the server: after a failed write it stores nothing "
            "until then."
        ),
    )
    COLLECTOR_UNREACHABLE = (
        "collector_unreachable", Fault.WORLD,
        "The collector does not accept traces.",
        "It is down, requires a token, or does not accept OTLP over HTTP at this address.",
        "Check `tracing.endpoint` and `tracing.headers_file`. The node works on, and keeps its latest spans.",
    )

    WEBHOOK_UNREACHABLE = (
        "webhook_unreachable", Fault.WORLD,
        "The webhook for alerts does not answer.",
        "It is down, overloaded or too slow, or this node may not reach it.",
        "Check `alerts.url`, and that the node may connect to it. Alerts are sent once it answers; all else works on.",
    )
    WEBHOOK_REFUSED = (
        "webhook_refused", Fault.USER,
        "The webhook refuses alerts.",
        "The token or path is wrong, or it does not accept the format of Prometheus' Alertmanager.",
        "Check `alerts.url` and `alerts.token_file`. `hourglass alerts test` sends another alert.",
    )

    # ── Definitions, configuration, keys, commands ────────────────────────────────────────────────
    INVALID_DEFINITION = (
        "invalid_definition", Fault.AUTHOR,
        "The workflow definition is invalid.",
        "It breaks a rule. The message names the phase and the rule.",
        "Correct the definition. docs/reference/errors.md explains every rule.",
    )
    CODE_DOES_NOT_LOAD = (
        "code_does_not_load", Fault.AUTHOR,
        "The workflow's code does not load.",
        "Importing it raised an exception: it has a mistake, or lacks a module or a variable.",
        "Correct the named line, or supply what it needs. Handlers see only variables in the agent's `environment`.",
    )
    STORY_FAILED = (
        "story_failed", Fault.AUTHOR,
        "The project's story failed.",
        "`prepare` or `play` in story.py raised an exception on the local network.",
        "Check the named line. If it timed out, `hourglass status` shows what it was waiting for.",
    )
    COVER_TOO_LATE = (
        "cover_too_late", Fault.USER,
        "An execution that has started cannot be insured.",
        "Cover is sold only in the transaction that starts an execution, before anyone can know how it ends.",
        "Buy cover as you start the execution, with `hourglass workflow execute --cover`.",
    )
    INVALID_CONFIG = (
        "invalid_config", Fault.USER,
        "The configuration is invalid.",
        "A setting is missing, unknown or out of range.",
        "Correct the named setting.",
    )
    KEY_UNUSABLE = (
        "key_unusable", Fault.USER,
        "A key cannot be used.",
        "The file is missing or damaged, the password is wrong, or the key is out of range.",
        "Check the file's path, its permissions and the password.",
    )
    UNAUTHORIZED = (
        "unauthorized", Fault.USER,
        "The account may not do this.",
        "It lacks the required role, is not a trigger source of the workflow, or did not start the execution.",
        "Ask the contract's admin for the role, or use another account.",
    )
    RECORDING_UNUSABLE = (
        "recording_unusable", Fault.USER,
        "The recording cannot be replayed.",
        "The file is not a recording, was written by a later release, or was altered or cut off.",
        "Record the execution again: `hourglass export EXECUTION`.",
    )
    UNKNOWN_NAME = (
        "unknown_name", Fault.USER,
        "Nothing has this name.",
        "It was never registered, or by another creator.",
        "Check the spelling.",
    )
    UNTRUSTED_FILE = (
        "untrusted_file", Fault.USER,
        "A file that was found, not named, may not be used.",
        "It belongs to another user, or its settings name secrets outside its own folder. Its author could act as you.",
        "Do so only if you trust its author.",
    )
    # fmt: on


NO_NEWS = frozenset({Reason.STILL_WORKING, Reason.TICK_MISSED, Reason.PHASE_NOT_OPEN, Reason.DEADLINE_PASSED})
"""That it tries again, or is too late by now, says nothing about why an operator has failed before."""
HOLDS_UP_NODE = frozenset(
    {
        Reason.AGGREGATOR_UNLISTED,
        Reason.BUS_CERTIFICATE_EXPIRED,
        Reason.BUS_DENIED,
        Reason.BUS_FULL,
        Reason.BUS_KEY_SHARED,
        Reason.BUS_UNREACHABLE,
        Reason.BUS_UNTRUSTED,
        Reason.CHAIN_UNREACHABLE,
        Reason.ENDPOINTS_DISAGREE,
        Reason.ENDPOINT_LAGS,
        Reason.FEE_CAPPED,
        Reason.FEE_TOO_LOW,
        Reason.INSUFFICIENT_FUNDS,
        Reason.JOURNAL_UNAVAILABLE,
        Reason.PAUSED,
        Reason.RATE_LIMITED,
        Reason.SIGNER_REFUSED,
        Reason.SIGNER_UNREACHABLE,
        Reason.SPEND_CAPPED,
        Reason.WRONG_CHAIN,
    }
)
"""What holds up all of a node's work alike: logged as a warning at least, and not again for each phase."""
UNANSWERED = frozenset({Reason.CHAIN_UNREACHABLE, Reason.RATE_LIMITED})
"""Why an endpoint has not answered what another one would answer, or the same one later."""
CODE_FAILED = frozenset(
    {
        Reason.HANDLER_FAILED,
        Reason.HANDLER_WRONG_TYPE,
        Reason.PERFORMER_WRONG_ANSWER,
        Reason.REDUCER_FAILED,
        Reason.RESULT_TOO_LARGE,
        Reason.SECRET_IN_RESULT,
        Reason.TOO_MANY_READS,
    }
)
"""What the author's code did with these very inputs, and will do again."""


UNABLE_AHEAD = frozenset({Reason.NOT_AHEAD, Reason.TABLE_UNAVAILABLE, Reason.UNKNOWN_EXECUTION})
"""How operators say that they can't sign a phase ahead of its start. Those of earlier releases look for it on the
chain, which has neither a table nor an attempt yet."""


def says_more(later: Reason | None, earlier: Reason | None) -> bool:
    """Does an operator's later reason for having no answer replace an earlier one? None: one that is not known here.

    Once its code has failed, only another failure of its code does: a process that others block, or an endpoint that
    is down, keeps the next try from coming so far.
    """
    return later in CODE_FAILED or (later not in NO_NEWS and earlier not in CODE_FAILED)


def reason_by_code(code: str) -> Reason | None:
    """The reason with this code, or None: codes from outside may be newer than this release."""
    try:
        return Reason(code)  # type: ignore[call-arg]
    except ValueError:
        return None
