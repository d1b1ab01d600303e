"""The complete list of reason codes for refusals, missed phases and failures.

Every refusal, miss and failure in a node carries exactly one reason. Log fields, messages, the status API, `hourglass
status` and `docs/reasons.md` all use this list, so every reason that can be reported is documented.

Each reason also names the party that has to act on it.
"""

from enum import Enum


class Fault(Enum):
    """The party that has to act on a reason."""

    AUTHOR = "the workflow's author"
    OPERATOR = "this operator"
    AGGREGATOR = "the aggregator"
    PEER = "the sender"
    USER = "the user"
    WORLD = "the administrator of the bus, the RPC endpoint or the network"
    NOBODY = "nobody"


class Reason(Enum):
    """A reason code with its explanation.

    Attributes:
        code: The stable name used in metrics, logs and messages.
        fault: The party that has to act.
        summary: One sentence that says what happened.
        cause: The likely causes.
        advice: The remedy.
    """

    code: str
    fault: Fault
    summary: str
    cause: str
    advice: str

    def __new__(cls, code: str, fault: Fault, summary: str, cause: str, advice: str) -> Reason:
        """Create an enum member whose value is its code."""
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
        "The message or one of its fields exceeds a size limit in the manual's page reference/messages.",
        "Ask the sender to upgrade. If many such messages arrive, find out which node is flooding the subject.",
    )
    MALFORMED = (
        "malformed", Fault.PEER,
        "The message cannot be decoded.",
        "The message is not valid msgpack, or a field is missing or has the wrong type.",
        "Ignore isolated cases. If it recurs, check the sender's release; treat an up-to-date sender as malicious.",
    )
    UNSUPPORTED_VERSION = (
        "unsupported_version", Fault.PEER,
        "The message uses a newer protocol version.",
        "The sender runs a later release, whose messages this node cannot read.",
        "Upgrade this node.",
    )
    UNKNOWN_MESSAGE = (
        "unknown_message", Fault.PEER,
        "The message type is unknown.",
        "A later release added this message type, or the sender is not a Hourglass node.",
        "Upgrade this node if the sender runs a newer release. Otherwise ignore isolated cases.",
    )
    SUBJECT_MISMATCH = (
        "subject_mismatch", Fault.PEER,
        "The message's content does not match its bus subject.",
        "A message for one operator, phase or execution was published on the subject of another.",
        "Check the bus permissions: each operator may publish only on its own subjects.",
    )

    # ── Requests that an agent refuses ────────────────────────────────────────────────────────────
    WRONG_CHAIN = (
        "wrong_chain", Fault.PEER,
        "The request or the endpoint is for another chain.",
        "The chain ID of the request or RPC endpoint differs from the one in this node's settings.",
        (
"Compare `chain.chain_id` with the endpoint's chain ID. If both are right, two networks share a bus "
            "account."
),
    )
    WRONG_CONTRACT = (
        "wrong_contract", Fault.PEER,
        "The request is for another contract.",
        "The request names a state machine or task mailbox other than the one in this node's settings.",
        "Compare `chain.state_machine` and `chain.task_mailbox` in the settings of both nodes.",
    )
    WRONG_OPERATOR_SET = (
        "wrong_operator_set", Fault.PEER,
        "The message names the wrong operator set for the phase.",
        "The contract assigned this phase to another operator set.",
        "Ignore isolated cases. If it recurs, find out which node publishes these messages.",
    )
    WRONG_ATTEMPT = (
        "wrong_attempt", Fault.PEER,
        "The message belongs to another attempt or tick of the phase.",
        "The message is a replay, or was delayed until a new attempt had started.",
        "Nothing to do.",
    )
    UNKNOWN_WORKFLOW = (
        "unknown_workflow", Fault.OPERATOR,
        "This agent has no handlers for the workflow.",
        "None of the agent's `workflows` compiles to the definition that is registered on the chain.",
        "Deploy the registered version of the workflow's code, list it under `workflows`, and restart the agent.",
    )
    UNKNOWN_EXECUTION = (
        "unknown_execution", Fault.PEER,
        "The execution or phase was not found on-chain.",
        "This node's RPC endpoint lags, a reorg removed the execution, or the execution never started.",
        "Ignore isolated cases. If it recurs, compare the endpoint's head block with a block explorer's.",
    )
    PHASE_NOT_OPEN = (
        "phase_not_open", Fault.NOBODY,
        "The phase is not open.",
        "The phase has ended, or is still waiting for its dependencies or its trigger.",
        "Nothing to do. If this is frequent, compare the RPC endpoint's head block with a block explorer's.",
    )
    DEADLINE_PASSED = (
        "deadline_passed", Fault.NOBODY,
        "The phase's deadline has passed.",
        "The deadline, which is fixed when the phase starts, passed before the work was finished.",
        "Nothing to do if this is rare. Otherwise raise the phase's timeout in the workflow.",
    )
    INPUTS_MISMATCH = (
        "inputs_mismatch", Fault.AGGREGATOR,
        "The request's inputs do not match the inputs hash stored on-chain.",
        "The payload, dependency results and trigger data in the request do not hash to the phase's `inputsHash`.",
        "Report the sending aggregator to the AVS. The agent's refusal was correct.",
    )
    WRONG_REFERENCE_TIMESTAMP = (
        "wrong_reference_timestamp", Fault.AGGREGATOR,
        "The message names the wrong operator table for the phase.",
        "The message's reference timestamp differs from the one that the contract stored when the phase started.",
        "Report the sending aggregator to the AVS. The agent's refusal was correct.",
    )
    NOT_A_MEMBER = (
        "not_a_member", Fault.PEER,
        "The operator is not in the operator set's table at the reference timestamp.",
        "The operator registered later, deregistered, or has no stake or key in that operator table.",
        (
            "If this is your operator, check its registration and allocation. Later phases use the next operator "
            "table, which takes minutes if the AVS keeps its own tables, and up to a week with EigenLayer's. If it "
            "has left, keep the agent running for as long as `hourglass avs leave` says."
        ),
    )
    TABLE_UNAVAILABLE = (
        "table_unavailable", Fault.WORLD,
        "The operator table could not be read.",
        "The chain has no table for this operator set and reference timestamp, or the RPC endpoint did not respond.",
        "Check the RPC endpoint, and that the set has a table: `hourglass avs check`. The node retries automatically.",
    )
    TABLE_DISABLED = (
        "table_disabled", Fault.WORLD,
        "The operator table's root has been disabled.",
        (
"EigenLayer disabled the operator table that the phase uses, so the verifier rejects all certificates for "
            "it."
),
        "Wait for the next operator table. The phase's next attempt, or a new task, will use the new table.",
    )
    STREAM_TABLE_REJECTED = (
        "stream_table_rejected", Fault.WORLD,
        "A chain rejects the proofs of a stream.",
        (
            "The chain has disabled or never received the operator table of every execution that runs the stream, or "
            "has replaced a table from before its guard's resume. A feed also rejects a table that is too old or has "
            "too little stake."
        ),
        (
            "Aggregators start a replacement once the chain and its feed accept a newer table. If they do not, the "
            "workflow's creator should run `hourglass schedule renewals`."
        ),
    )
    TABLE_MISMATCH = (
        "table_mismatch", Fault.WORLD,
        "The operator table does not match the verifier's root.",
        (
            "The operator set's table calculator is obsolete or hashes tables in another way, or the RPC endpoint "
            "returned incorrect data."
        ),
        (
            "Use another RPC endpoint. If the error stays with EigenLayer's tables, the AVS's owner must replace the "
            "table calculator: `hourglass avs check` tests it. Nothing is signed with a table that fails this check."
        ),
    )
    TABLE_STALE = (
        "table_stale", Fault.WORLD,
        "The operator table is too old.",
        "The table exceeds the age limit of the verifier or of a contract, or would before the phase's deadline.",
        (
            "If a newer table exists, start a new execution. If tables are punctual, shorten the phase's timeout. "
            "Anyone can refresh an AVS's own overdue table with "
            "`hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL`. A destination chain needs a "
            "handover, or the owner's reset once its table has expired. Report a late table of EigenLayer's to "
            "EigenLayer."
        ),
    )
    TABLE_OVERDUE = (
        "table_overdue", Fault.WORLD,
        "The next operator table is late.",
        (
            "No aggregator has refreshed the AVS's own table for 83 hours or handed it over to a destination chain, "
            "or EigenLayer has missed its update interval."
        ),
        (
            "Anyone can refresh an AVS's own table with "
            "`hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL`. "
            "A destination chain needs a handover, and the owner's reset if none comes before its table expires. "
            "Report a late table of EigenLayer's to EigenLayer. Work continues until the table expires, and resumes "
            "with the next one."
        ),
    )
    TABLE_NOT_FINAL = (
        "table_not_final", Fault.NOBODY,
        "The next operator table is not in a finalized block, according to this operator's endpoint.",
        "A handover is signed only once the refresh is finalized, which takes 13 to 19 minutes on Ethereum.",
        (
            "Nothing to do: the request is resent. If other operators see the table as final, replace this node's RPC "
            "endpoint."
        ),
    )
    HANDOVER_INVALID = (
        "handover_invalid", Fault.AGGREGATOR,
        "The handover does not lead from one operator table to a later one.",
        "The request's slot belongs to another verifier, operator set or table, or the new table is not the later one.",
        "Report the sending aggregator to the AVS. The agent's refusal was correct.",
    )
    TABLE_FALSE = (
        "table_false", Fault.PEER,
        "An operator table for a destination chain differs from the stake chain's.",
        (
            "Two thirds of the stake have signed a false handover, or the AVS's timelock has installed a false table. "
            "Whoever has the keys in that table can forge every result on the destination chain."
        ),
        (
            "The guardian must run `hourglass guardian stop` on every chain at once. The arbiter can then slash the "
            "signers, and the owner ejects them and resets the chain with `hourglass avs apply`."
        ),
    )
    DESTINATION_FROZEN = (
        "destination_frozen", Fault.WORLD,
        "A destination chain's latest operator table has expired.",
        "No handover reached the chain for 10 days. An expired table can hand nothing over, so work there has stopped.",
        "The AVS's owner must reset the chain with `hourglass avs apply`, which takes the timelock's delay.",
    )

    # ── Proposals ─────────────────────────────────────────────────────────────────────────────────
    WRONG_ROUND = (
        "wrong_round", Fault.PEER,
        "The proposal is for another round.",
        "The proposal arrived before its round began or after its round ended.",
        "Nothing to do: the next round's proposer takes over.",
    )
    WRONG_PROPOSER = (
        "wrong_proposer", Fault.AGGREGATOR,
        "The proposal is not from the round's leader.",
        "The proposal was not signed by the aggregator that leader rotation assigns to this round.",
        "Compare the contract's list of aggregators with the aggregators' keys.",
    )
    AGGREGATOR_UNLISTED = (
        "aggregator_unlisted", Fault.OPERATOR,
        "This aggregator is not on the contract's allowlist.",
        (
"The account is not in the state machine's `aggregators()`, so agents refuse its proposals and it earns no "
            "fees."
),
        (
"Ask the contract's admin to allowlist the account, or use an allowlisted one. Until then the node submits "
            "only results that other aggregators have not."
),
    )
    SECOND_PROPOSAL = (
        "second_proposal", Fault.AGGREGATOR,
        "The proposer sent two different proposals for one round.",
        "The proposer restarted within the round, or is faulty or malicious. Only its first proposal counts.",
        "If it keeps happening in ticks, send `equivocating_aggregators` from the agent's `GET /status` to the AVS.",
    )
    NOT_ENOUGH_OBSERVATIONS = (
        "not_enough_observations", Fault.AGGREGATOR,
        "The proposal's observations represent less stake than the threshold.",
        "The proposer omitted observations, or proposed too early.",
        "Nothing to do: the next round begins soon. If this is frequent, notify the AVS.",
    )
    FULL_PROPOSAL_NEEDED = (
        "full_proposal_needed", Fault.NOBODY,
        "The operator requests the signed observations behind a short proposal.",
        "It has no observation of its own for the tick, or a different one, as just after a restart.",
        "Nothing to do: the aggregator sends the full proposal.",
    )
    DUPLICATE_OBSERVATION = (
        "duplicate_observation", Fault.AGGREGATOR,
        "The proposal counts one operator's observation twice.",
        "The proposer included an operator twice, which would give the operator more weight than its stake.",
        "Report the sending aggregator to the AVS. The agent's refusal was correct.",
    )
    FORGED_OBSERVATION = (
        "forged_observation", Fault.PEER,
        "An observation was not signed by its operator.",
        "The observation was forged, altered in transit, or signed with a key other than the operator's.",
        "If this is your operator, check its keys with `hourglass doctor`. Otherwise notify the AVS.",
    )
    PEER_OUTDATED = (
        "peer_outdated", Fault.PEER,
        "A node of an earlier release cannot verify observations that are signed without the account key.",
        "An operator has set `operator` instead of `operator_key`, and another node runs release 0.6.0 or earlier.",
        "Ask the AVS to have the named nodes upgraded. Until then, an operator can set `operator_key`.",
    )
    REDUCER_FAILED = (
        "reducer_failed", Fault.AUTHOR,
        "The reducer cannot reduce these observations.",
        (
"The reducer raised an exception, for example because values are out of range, of the wrong type, or "
            "disagree."
),
        "Read the traceback in `hourglass why EXECUTION`, and test the reducer with the recorded observations.",
    )
    OUTSIDE_TOLERANCE = (
        "outside_tolerance", Fault.AUTHOR,
        "The proposed value is too far from the operator's own observation.",
        "The operators' data sources differ by more than the phase's tolerance, or some operators report false values.",
        (
            "Compare the observations with `hourglass why`. If one operator deviates, it should check its data source. "
            "If honest operators spread this far, widen the phase's `tolerance`."
        ),
    )
    REDUCER_UNKNOWN = (
        "reducer_unknown", Fault.AUTHOR,
        "The agent does not have the phase's reducer.",
        (
            "With a gRPC performer the agent runs the reducer itself, but the workflow uses a custom reducer or "
                "one that needs the values' type."
        ),
        "Use a reducer listed in the manual's page developers/performers, or give the agent the Python workflow.",
    )

    NOT_AHEAD = (
        "not_ahead", Fault.NOBODY,
        "The phase cannot be executed speculatively, so it runs after it starts on-chain.",
        (
            "The handler reads the chain or the deadline, the condition depends on more than earlier results, or "
                "the operator's release, performer, RPC endpoint or state machine does not support speculative "
                "execution."
        ),
        "Nothing to do: the phase takes one block longer than a phase that is executed speculatively.",
    )
    BUILT_ON_ANOTHER = (
        "built_on_another", Fault.NOBODY,
        "The operator has already executed a later phase on a different result of this phase.",
        "The other result already has a quorum certificate, which has not been mined yet.",
        "Nothing to do: the aggregator will collect the signatures of the earlier result.",
    )

    # ── Ticks and series ──────────────────────────────────────────────────────────────────────────
    WRONG_TICK = (
        "wrong_tick", Fault.PEER,
        "The phase has no such tick.",
        "The message names a tick after the last one, or the phase has no ticks.",
        "Ask the sender to upgrade. A sender that is already up to date is faulty or malicious.",
    )
    TICK_NOT_DUE = (
        "tick_not_due", Fault.PEER,
        "The tick is not due yet.",
        "The sender's clock is ahead of this node's, or this node runs an earlier release that waits for a block.",
        "Nothing to do: the request is resent. If this is frequent, synchronize both machines' clocks with NTP.",
    )
    TICK_MISSED = (
        "tick_missed", Fault.WORLD,
        "The tick ended without a quorum.",
        (
            "Too few operators responded before the next tick was due. If an operator reports this reason itself, "
                "its agent was down or its handler is slower than the tick interval."
        ),
        (
"Ignore isolated cases: the phase continues with a gap. Otherwise check which operators did not respond, "
            "or lengthen the interval."
),
    )
    TICK_VALUES_MISSING = (
        "tick_values_missing", Fault.WORLD,
        "The aggregator cannot serve a keyed tick, because it has the certified root but not the values.",
        "The aggregator did not receive the proposed observations, and no signer still had the values in memory.",
        "Ignore isolated cases after a restart: the next tick replaces this one. Otherwise check the bus connection.",
    )
    STREAM_STALLED = (
        "stream_stalled", Fault.WORLD,
        "A stream has stopped producing values.",
        "Too many operators are down, their data sources hang, or the nodes cannot reach the bus or the chain.",
        (
            "Run `hourglass why EXECUTION`, and contact the operators that it names. The stream resumes when they "
            "return. If they have left the operator set, start a new execution."
        ),
    )
    STREAM_NOT_STARTED = (
        "stream_not_started", Fault.AUTHOR,
        "A stream has had no value since the aggregator opened it.",
        "Too few operators serve the workflow, its handler fails, or it stalled before the aggregator started.",
        "Run `hourglass why EXECUTION` to see the operators' reasons. Ignore a stream that your AVS does not serve.",
    )
    STREAM_DISARMED = (
        "stream_disarmed", Fault.AUTHOR,
        "A stream is watching, but the action on its alarm would be rejected or have no quorum.",
        ("The execution predates the consumer, its `ignoreEarlier()` or a guard's resume, its version is untrusted, or "
         "operators in the latest table do not answer."),
        ("If operators are named, ask them to start their agents. Otherwise run `hourglass workflow cancel EXECUTION`. "
         "If the next is disarmed too, run `hourglass policy show`."),
    )
    ALARM_NOT_CLEARED = (
        "alarm_not_cleared", Fault.AUTHOR,
        "A stream's alarm persists although the workflow has acted on it repeatedly.",
        "The consumer reverts, the delivery is late, or the action does not remove the alarm's cause.",
        "Run `hourglass status` on the previous execution to see its delivery. The backoff ends once the alarm clears.",
    )
    KEY_STALE = (
        "key_stale", Fault.AUTHOR,
        "A keyed stream's recent values lack a key.",
        (
            "Too few operators report the key, because its source is down or the handler drops its value as invalid. "
            "Or no quorum observes it within the stream's tolerance."
        ),
        "Check the key's source with the operators that lack it or deviate. `hourglass why EXECUTION` names them.",
    )
    KEYS_DROPPED = (
        "keys_dropped", Fault.AUTHOR,
        "Operators leave items out of a stream's ticks.",
        "A keyed stream has an invalid key or a value that is not an int64, or a `watch` omits calls that would fail.",
        "Correct the items that `hourglass why EXECUTION` names.",
    )
    NO_VALUES = (
        "no_values", Fault.NOBODY,
        "The handler has no values for this tick.",
        "A keyed stream's handler returned an empty dict, for example because its market is closed.",
        "Unless the market is closed, check the sources. A handler should raise an exception if all of them fail.",
    )
    OPERATOR_ABSENT = (
        "operator_absent", Fault.OPERATOR,
        "An operator has stopped taking part in a stream.",
        "The operator's agent is down or disconnected, or its data source hangs or fails.",
        "Ask the operator to run `hourglass doctor agent` and to check the handler's data sources.",
    )
    WORK_SHED = (
        "work_shed", Fault.AGGREGATOR,
        "The nodes are overloaded, so an aggregator delays or sheds work.",
        "More ticks and phases are due than the aggregator or the operators can certify. Shed work has no fee.",
        "Run fewer executions or lengthen their intervals, or ask the AVS's team for more CPU on the limiting nodes.",
    )
    MISSING_TICKS = (
        "missing_ticks", Fault.OPERATOR,
        "This operator is missing a stream's ticks.",
        "The handler or its data source fails or is slow, or the agent cannot reach its signer, the bus or the chain.",
        "Check the handler's data sources, the agent's log and the machine's load. The stream needs no restart.",
    )
    TICK_SIGNED = (
        "tick_signed", Fault.WORLD,
        "The signer refused to sign a second value for one tick.",
        "Too few operators signed an earlier round's proposal, and a later proposal has different observations.",
        (
"Ignore isolated cases: the phase continues, at worst with a gap. If this is frequent, check the nodes' "
            "clocks."
),
    )
    RESULT_SIGNED = (
        "result_signed", Fault.WORLD,
        "The signer refused to sign a second result for a phase that it had signed speculatively.",
        "A speculative result was not mined, and the handler or the next proposal produced a different result.",
        "Ignore isolated cases: the agent resends its first result, or signs the next round's proposal.",
    )
    TICK_NOT_CERTIFIED = (
        "tick_not_certified", Fault.AGGREGATOR,
        "The proposal includes a tick without a valid certificate.",
        "The tick's signers hold too little stake, or their aggregate signature is invalid.",
        "Report the sending aggregator to the AVS. The agent's refusal was correct.",
    )
    TICK_LEFT_OUT = (
        "tick_left_out", Fault.AGGREGATOR,
        "The proposed series omits a certified tick.",
        "The proposer did not receive the tick's certificate, or is censoring the tick.",
        "Nothing to do: the next round's proposer takes over. If this is frequent, notify the AVS.",
    )
    SERIES_NOT_OVER = (
        "series_not_over", Fault.AGGREGATOR,
        "The proposed series is not over yet.",
        "More ticks are due, or a tick may still be certified. The proposer's clock may be ahead of this node's.",
        (
"Nothing to do: the series is proposed again. If this is frequent, synchronize both machines' clocks with "
            "NTP."
),
    )
    WRONG_SERIES = (
        "wrong_series", Fault.AGGREGATOR,
        "The proposed series is inconsistent with its ticks.",
        "The ticks are out of order or lack a value, or the series ends too early or too late.",
        "Report the sending aggregator to the AVS. The agent's refusal was correct.",
    )
    RESULT_NOT_FINAL = (
        "result_not_final", Fault.NOBODY,
        "The result is not final enough for a cross-chain report, according to this operator's endpoint.",
        (
"The result's block is not finalized or lacks confirmations, a reorg removed it, or the consumer was "
            "changed."
),
        (
"Nothing to do: the request is resent. If other operators see the result as final, replace this node's RPC "
            "endpoint."
),
    )
    REPORT_EXPIRED = (
        "report_expired", Fault.WORLD,
        "The cross-chain report has expired.",
        "A signed report is valid for at most an hour, and can be renewed until 30 days after its phase started.",
        (
"Aggregators renew reports automatically. If you relay manually, request a new report. After 30 days, "
            "execute the workflow again."
),
    )
    EVENT_UNSEEN = (
        "event_unseen", Fault.WORLD,
        "This operator does not see the event that started the execution.",
        "This node's RPC endpoint lags, or the event was reorged out, never happened, or predates the schedule.",
        "Nothing to do: the agent checks again. If other operators see the event, replace this node's RPC endpoint.",
    )
    STARTED_BEFORE_EVENT = (
        "started_before_event", Fault.USER,
        "The execution started before its triggering event.",
        "The initiator knew the transaction hash in advance, or a reorg moved the event to a later block.",
        (
"Nothing to do if a schedule started the execution: aggregators start a new one. Otherwise execute the "
            "workflow again."
),
    )
    EVENT_TOO_OLD = (
        "event_too_old", Fault.USER,
        "The execution started too long after its event.",
        (
            "An event starts executions for a day, or for 30 days if its calls are owed or its work is half done. "
            "After a result that a policy guards, the limit is 15 minutes unless calls are owed. "
            "Consumer contracts would mistake the "
            "result for an older event for the latest result."
        ),
        (
            "Within 30 days, the schedule's owner can run `hourglass workflow retry`. Later, the creator can execute "
            "the workflow with the same payload, which repeats any call that has acted. For a guarded result, rerun "
            "its workflow."
        ),
    )
    EVENT_DISMISSED = (
        "event_dismissed", Fault.NOBODY,
        "The workflow's creator has dismissed the event.",
        "Operators sign nothing more for a schedule's execution of such an event, because it may be served by hand.",
        (
            "Nothing to do. To run the event after all, check that nobody has served it. `hourglass workflow retry "
            "EXECUTION` then prints the command that lifts the dismissal."
        ),
    )
    EVENT_TOO_LONG = (
        "event_too_long", Fault.AUTHOR,
        "An event has too much data to start an execution.",
        "An argument of variable length, such as a proposal's text, makes the event's data exceed 16,608 bytes.",
        (
            "If the event's work is owed, do it by hand. To serve such events, start the workflow on a shorter event, "
            "or read the contract's state in a `watch`."
        ),
    )
    RETRY_REFUSED = (
        "retry_refused", Fault.USER,
        "The execution cannot be retried.",
        (
            "A retry keeps the phases whose calls may have acted, with the results that they were decided on, and runs "
            "the rest. It is refused if something could still act twice, or contradict a kept phase."
        ),
        (
            "An undelivered result can still act, even after a cancel, so a manual start could act twice. "
            "`hourglass why EXECUTION` shows what has acted, and how to replace a call that reverts."
        ),
    )
    CONDITION_UNMET = (
        "condition_unmet", Fault.NOBODY,
        "The phase's condition does not hold.",
        "The operator evaluates the phase's condition, and signs only once the condition is true.",
        (
"Nothing to do: operators check again. If the phase waits for a trigger source, run `hourglass workflow "
            "trigger`."
),
    )
    CONDITION_RULED_OUT = (
        "condition_ruled_out", Fault.NOBODY,
        "Earlier results rule out the phase's condition.",
        "The condition depends only on certified results, so the contract evaluated it before the phase started.",
        "Nothing to do if that was intended. `skip_if_unmet=True` lets the workflow continue without the phase.",
    )
    START_UNAUTHORIZED = (
        "start_unauthorized", Fault.NOBODY,
        "The workflow's creator did not authorize this execution.",
        (
"A third party started this stream, or started the upstream execution that triggered this one through "
            "`after`. Or the upstream trust policy rejects that execution's version, starter or payload, or its guard "
            "has been stopped since the execution started."
),
        (
            "To accept an account's executions, the creator authorizes it with `Deliveries.setStarter`. For an "
                "upstream policy, run `hourglass policy show`. If the "
                "creator's own schedule is rejected, compare the agent's `chain.deliveries` and `chain.schedules` with "
                "the network file."
        ),
    )
    STARTERS_UNKNOWN = (
        "starters_unknown", Fault.OPERATOR,
        "This agent cannot check which accounts the workflow's creator has authorized.",
        (
            "An account other than the creator started this stream, or an execution upstream of `after`. The agent's "
            "settings lack the contracts that record the creator's schedules and starters."
        ),
        "Set `chain.deliveries` and `chain.schedules` to the values in the network file, and restart the agent.",
    )
    DELIVERIES_UNKNOWN = (
        "deliveries_unknown", Fault.OPERATOR,
        "This agent cannot check whether a result was delivered.",
        (
"The phase waits for a delivery, but the agent's settings lack the `Deliveries` contract or the "
            "destination chain."
),
        "Set `chain.deliveries` or `chains` to the values in the network file, and restart the agent.",
    )

    # ── Signing ───────────────────────────────────────────────────────────────────────────────────
    WOULD_EQUIVOCATE = (
        "would_equivocate", Fault.OPERATOR,
        "The signer refused to sign a second result for one slot.",
        "The handler returned a different result than before, or an aggregator requested a conflicting signature.",
        (
"No stake is at risk. Make the handler deterministic. Never delete the journal: it is your slashing "
            "protection."
),
    )
    BELOW_WATERMARK = (
        "below_watermark", Fault.OPERATOR,
        "The signer refused: it may have signed this work before the period that the journal covers.",
        "The journal is new, was restored from a backup, or was unused for longer than `journal_trusted_s`.",
        (
            "Streams and new alarms are signed again within two minutes. Any other phase needs a quorum of the other "
            "operators, or its next attempt. If it has neither, its owner must start a new execution."
        ),
    )
    EQUIVOCATED = (
        "equivocated", Fault.OPERATOR,
        "An operator signed two results for one slot, or for rounds that share one result.",
        (
"Two agents run with one key and separate journals, the journal was lost or restored, or the operator is "
            "malicious."
),
        "Anyone who has the evidence can submit it with `hourglass evidence submit`.",
    )
    EVIDENCE_VOID = (
        "evidence_void", Fault.PEER,
        "The evidence does not prove that an operator double-signed, or cannot support a ruling.",
        (
"A field was altered, a key is wrong, the statements do not conflict, or the operator had not committed to "
            "the `EquivocationJudge` contract."
),
        "See the error detail for the check that failed. This evidence cannot be used for slashing.",
    )
    KEY_IN_USE = (
        "key_in_use", Fault.OPERATOR,
        "Another process on this host already signs with this key, or for this operator in this operator set.",
        "An agent was started twice, perhaps with two journals, or two agents list the same operator set.",
        "Stop one of the agents and keep its journal: running two agents with one key can get the operator slashed.",
    )
    BUS_KEY_SHARED = (
        "bus_key_shared", Fault.OPERATOR,
        "Another process is consuming this agent's requests from the bus.",
        "A second agent runs with the same keys, possibly on another host, or someone else has the bus key.",
        "Stop one of the agents and keep its journal: running two agents with one key can get the operator slashed.",
    )
    KEY_MISSING = (
        "key_missing", Fault.OPERATOR,
        "This operator has no key for the phase's operator set.",
        "The agent's settings have no key for this operator set, or the key is for the wrong curve.",
        "Configure a `bls_key` or `ecdsa_key` for the set under `operator_sets`.",
    )
    KEY_UNREGISTERED = (
        "key_unregistered", Fault.OPERATOR,
        "The agent's key is not the one registered for the operator set.",
        (
"The settings contain another set's key, or the key was rotated and phases that began earlier need the old "
            "key."
),
        "Compare `hourglass keys show` with the registered key, and configure the set's key under `operator_sets`.",
    )
    JOURNAL_UNAVAILABLE = (
        "journal_unavailable", Fault.OPERATOR,
        "The signer's journal cannot be read or written.",
        (
            "The disk is full or failing, another agent has locked the journal, or the journal is corrupt, is "
                "older than its high-water mark, or belongs to another operator."
        ),
        (
"Fix the problem named in the error detail. The agent signs nothing until then. Never work around this "
            "with an empty journal."
),
    )
    SIGNER_UNREACHABLE = (
        "signer_unreachable", Fault.OPERATOR,
        "The remote signer does not respond.",
        "The remote signer is down, its address or CA certificate is wrong, or the timeout is too short.",
        (
"Start the remote signer or correct its settings. Nothing was signed, and the aggregator resends the "
            "request."
),
    )
    SIGNER_REFUSED = (
        "signer_refused", Fault.OPERATOR,
        "The remote signer refuses to sign.",
        "The remote signer does not have the key, the key is locked, or the API key or password is wrong.",
        "Check that the remote signer has this key, and that the credentials are valid for the key.",
    )
    SIGNER_FALSE = (
        "signer_false", Fault.OPERATOR,
        "The remote signer returned an invalid signature, which was discarded.",
        "The settings name a different key, or the remote signer is faulty or compromised.",
        "Compare the public key in the settings with the remote signer's key.",
    )

    # ── Handlers ──────────────────────────────────────────────────────────────────────────────────
    HANDLER_FAILED = (
        "handler_failed", Fault.AUTHOR,
        "The handler raised an exception.",
        "The workflow's code has a bug, or a data source that it reads was unavailable.",
        "Fix the code at the traceback's last line. `hourglass why EXECUTION` and the agent's log show it.",
    )
    PERMANENT_ERROR = (
        "permanent_error", Fault.AUTHOR,
        "The handler gave up, because retrying cannot help.",
        "The handler raised `PermanentError`. The operator does not run it again for this phase or tick.",
        (
            "Correct what the handler's message names. To end a waiting execution sooner, without its later phases "
            "or fallbacks, its initiator runs `hourglass workflow cancel EXECUTION`."
        ),
    )
    HANDLER_TIMED_OUT = (
        "handler_timed_out", Fault.AUTHOR,
        "The handler did not return in time.",
        "The handler waits for a slow data source, or needs longer than the phase's timeout or `handler_timeout_s`.",
        "Set a timeout for each data source in the handler, or raise the phase's timeout or `handler_timeout_s`.",
    )
    HANDLER_WRONG_TYPE = (
        "handler_wrong_type", Fault.AUTHOR,
        "The handler returned a value of the wrong type.",
        "The value is out of range, or not of the type in the handler's annotation.",
        "Return a value that matches the handler's return annotation.",
    )
    RESULT_TOO_LARGE = (
        "result_too_large", Fault.AUTHOR,
        "The value is larger than the protocol allows.",
        "A result, observation or tick's value exceeds its limit in the manual's page reference/phases.",
        "Divide calls among several phases or ticks. Replace data with its hash, and publish the data elsewhere.",
    )
    SECRET_IN_RESULT = (
        "secret_in_result", Fault.AUTHOR,
        "The value contains one of the operator's secrets, so it was neither signed nor published.",
        "A handler or reducer returned a key, password or token from the operator's settings.",
        (
"Remove the secret from the value. If it is not secret, the operator can declare it public by also setting "
            "it in a variable named `PUBLIC_…`."
),
    )
    NO_CHAIN = (
        "no_chain", Fault.USER,
        "The handler reads the chain, but no chain is available here.",
        (
            "The handler runs in a gRPC performer, in another process, in a test without contracts, or in a replay "
                "without a network."
        ),
        (
"List the workflow under the agent's `workflows`. In a test, pass `chain={…}`. For a replay, pass "
            "`--network`."
),
    )
    CHAIN_NOT_DECLARED = (
        "chain_not_declared", Fault.AUTHOR,
        "The handler reads a chain that its workflow does not declare.",
        "The ID that the handler passed to `ctx.chain.on` is not in the workflow's `chains`.",
        "Add the chain's ID to `Workflow(..., chains=[...])`.",
    )
    ENDPOINT_MISSING = (
        "endpoint_missing", Fault.OPERATOR,
        "The operator has no endpoint for a chain that the workflow declares.",
        (
            "The chain is not in the agent's `chains` setting, its endpoint there serves another chain, or a test or "
            "replay does not supply it."
        ),
        (
            "Add or correct the chain in `chains`, and restart the agent. In a test, pass `chains={…}`. For a replay, "
            "pass `--chain-url`."
        ),
    )
    STATE_UNAVAILABLE = (
        "state_unavailable", Fault.OPERATOR,
        "The chain endpoint no longer has the state that the handler reads.",
        "A phase reads state at a fixed block, and many RPC endpoints keep state for only the last 128 blocks.",
        "Add an archive endpoint to that chain's `fallback_rpc_urls`. With a `quorum`, that many need the state.",
    )
    BLOCK_REPLACED = (
        "block_replaced", Fault.NOBODY,
        "A reorg replaced the block that the handler reads.",
        "The handler started on a block that is no longer in the canonical chain.",
        "Nothing to do: the handler reruns on the new block. A higher `chain.confirmations` makes this rarer.",
    )
    TOO_MANY_READS = (
        "too_many_reads", Fault.AUTHOR,
        "The handler exceeded its limit on chain reads.",
        "The handler exceeded a limit on reads, bytes or blocks. See the manual's page reference/handlers.",
        "Read less, spread the reads over several phases, or aggregate the data in one contract call.",
    )
    PERFORMER_CRASHED = (
        "performer_crashed", Fault.OPERATOR,
        "The process that runs the handlers died.",
        "The process ran out of memory or was killed, or a handler exited the interpreter.",
        "The agent restarts the process for the next request. See the agent's log for the process's last output.",
    )
    WORKER_CANNOT_START = (
        "worker_cannot_start", Fault.OPERATOR,
        "The agent cannot run Python workflows, because its worker or host processes do not start.",
        "A system call filter or a limit on processes, files or memory blocks them, or Python was moved or removed.",
        "Under systemd, install this release's unit file and review its overrides. Otherwise, check the host's limits.",
    )
    SANDBOX_UNAVAILABLE = (
        "sandbox_unavailable", Fault.OPERATOR,
        "The code must run in the sandbox, which this host cannot provide.",
        "Landlock, seccomp or libseccomp is missing or disabled, or the host's own filter or listener blocks it.",
        "Remove the cause in the message. The manual's page reference/running-releases lists the affected hosts.",
    )
    SANDBOX_EXPOSES_SECRET = (
        "sandbox_exposes_secret", Fault.OPERATOR,
        "The sandbox would let the code read the operator's files, so the code does not run.",
        "A key, the journal, the settings or the release folder lies inside Python's libraries or a workflow's folder.",
        "Move the named file out of the readable folder, for example to /etc/hourglass or /var/lib/hourglass.",
    )
    HANDLERS_READ_KEYS = (
        "handlers_read_keys", Fault.OPERATOR,
        "Handlers that run outside the sandbox can read the operator's keys.",
        "The code in `workflows` runs as the agent's user, and the agent's settings name key files.",
        "Set `sandbox: {}` in the agent's settings, or move the keys to a standalone signer under another user.",
    )
    SANDBOX_VIOLATION = (
        "sandbox_violation", Fault.AUTHOR,
        "The agent killed the confined process that runs the handlers.",
        "The code exceeded the operator's memory or thread limit, or interfered with the pipe to the agent.",
        "Use less memory or fewer threads, or ask operators to raise `limits`. The next request starts a new process.",
    )
    PERFORMER_UNREACHABLE = (
        "performer_unreachable", Fault.OPERATOR,
        "The performer does not respond.",
        "Nothing listens at the performer's address, its health check is not SERVING, or it is restarting.",
        (
            "See the performer's log, and check `performer` in the agent's settings. The agent restarts a "
                "performer that it launched itself."
        ),
    )
    PERFORMER_WRONG_ANSWER = (
        "performer_wrong_answer", Fault.AUTHOR,
        "The performer's response does not match the request.",
        "The response has a different task ID, or its result has the wrong format for the phase type.",
        "Respond with the request's task ID, in the format described in the manual's page developers/performers.",
    )
    PERFORMER_UNSUITED = (
        "performer_unsuited", Fault.OPERATOR,
        "The server at the performer's address cannot handle this request.",
        "The server is a different service, requires credentials, or is too old for the phase's payload.",
        "Check the address and the performer's release.",
    )
    TASK_POSES_AS_PHASE = (
        "task_poses_as_phase", Fault.PEER,
        "A TaskMailbox task's payload imitates a phase payload.",
        "The payload has a phase's prefix or, with `performer.phase_format: json`, a key such as `phase_name`.",
        "The task was not sent to the performer. If the task is yours, rename the key and create the task again.",
    )

    # ── Responses that an aggregator does not count ───────────────────────────────────────────────
    DUPLICATE = (
        "duplicate", Fault.NOBODY,
        "The same response was already counted.",
        "The bus delivered the response twice, or the agent responded to a repeated request.",
        "Nothing to do.",
    )
    CONFLICTING = (
        "conflicting", Fault.PEER,
        "The operator sent two different responses for one slot.",
        "Two agents run with one key and separate journals, or the operator is malicious.",
        (
"If this is your operator, stop the second agent now: double-signing is slashable. Otherwise notify the "
            "AVS."
),
    )
    LATE = (
        "late", Fault.PEER,
        "The response arrived after the phase was decided.",
        (
"The operator was slower than the quorum. A response that arrives before the result is mined still counts "
            "as on time."
),
        "Nothing to do if this is rare. Otherwise compare the agent's latency with that of other operators.",
    )
    FLOODING = (
        "flooding", Fault.PEER,
        "The operator sent too many different responses.",
        "The operator is faulty or malicious. Its further responses for this slot are dropped.",
        "If this is your operator, check for a resend loop or a stolen key.",
    )
    OUTVOTED = (
        "outvoted", Fault.PEER,
        "The operator signed a different value than the quorum.",
        (
"The operator's data source or workflow version differs from the other operators', or the operator is "
            "dishonest."
),
        (
"Compare the operator's result with the certified result, and its workflow code with the registered "
            "version."
),
    )
    INVALID_POINT = (
        "invalid_point", Fault.PEER,
        "A curve point is invalid.",
        "The point is not on the curve, not in the subgroup, out of range, or the identity.",
        "Check the sender's key and library: correct code never produces such a point.",
    )
    INVALID_SIGNATURE = (
        "invalid_signature", Fault.PEER,
        "The BLS signature does not verify.",
        "The signature was made with a key other than the registered one, or over a different digest.",
        "If this is your operator, compare the agent's BLS key with the registered key.",
    )
    NO_ANSWER = (
        "no_answer", Fault.OPERATOR,
        "The operator did not respond.",
        "The operator's agent is down, disconnected from the bus, or still running the handler.",
        (
            "Check that the agent is running and connected to the bus. If no operator responds, check the "
                "aggregator's bus permissions."
        ),
    )
    NOT_RECEIVED = (
        "not_received", Fault.OPERATOR,
        "The operator's agent never received the request.",
        "The agent is down, cannot reach the bus, or is rejected by the bus server.",
        "Check that the agent is running, and look for bus errors in its log.",
    )
    STILL_WORKING = (
        "still_working", Fault.AUTHOR,
        "The operator is still working on its response.",
        "The handler is slow, or is waiting for a slow data source or performer.",
        "If the operator misses phases, find the slow data source, or raise the phase's timeout.",
    )
    DISAGREED = (
        "disagreed", Fault.AUTHOR,
        "The operator signed a different value than most, and no value has a quorum.",
        "The handler is not deterministic, or its data sources, version or settings differ between operators.",
        "Make the handler deterministic, or let operators agree first in a `coordination` phase with a reducer.",
    )
    QUORUM_NOT_REACHED = (
        "quorum_not_reached", Fault.NOBODY,
        "Too little stake signed one result before the deadline.",
        "Operators did not respond, refused to sign, or signed different results.",
        "See the reason code reported for each operator.",
    )
    TASK_EXPIRED = (
        "task_expired", Fault.OPERATOR,
        "The task expired before enough stake had signed one result.",
        "Too few operators responded, or their results differ. The mailbox no longer accepts a result for the task.",
        (
"See `operators` in the aggregator's status for those that did not sign. The refund collector can reclaim "
            "the fee."
),
    )
    TASK_TOO_NEW = (
        "task_too_new", Fault.NOBODY,
        "A task's result cannot be submitted in the block that created the task.",
        "Operators reached a quorum before the next block was mined.",
        "Nothing to do: the aggregator resubmits the result.",
    )
    MAILBOX_UNSUITED = (
        "mailbox_unsuited", Fault.OPERATOR,
        "The task mailbox uses a format that this release does not sign.",
        (
"The address holds an EigenLayer mailbox older than v1.8.1, whose message hash omits the task, or another "
            "contract."
),
        (
"Set `chain.task_mailbox` to a mailbox of v1.8.1 or later. Signatures for an earlier mailbox can be "
            "replayed."
),
    )
    TASK_UNKNOWN = (
        "task_unknown", Fault.PEER,
        "The mailbox does not have this task.",
        "This node's RPC endpoint lags, a reorg removed the task, or the task never existed.",
        "Ignore isolated cases. If it recurs, check that all nodes are configured with the same mailbox and chain.",
    )
    INBOX_FULL = (
        "inbox_full", Fault.WORLD,
        "A node dropped a message because its inbox was full.",
        "Messages arrive faster than the node can process them, because of a flood or too little CPU.",
        (
"Nothing to do if this is rare: dropped messages are requested again. Otherwise add capacity, or find the "
            "node that is flooding the bus."
),
    )

    # ── Phase failures not caused by operators ────────────────────────────────────────────────────
    NOT_ASKED = (
        "not_asked", Fault.AGGREGATOR,
        "No aggregator sent the operators a request for the phase.",
        "All aggregators are down, disconnected from the bus or the chain, or configured for another contract.",
        "Start an aggregator. It resumes all open phases.",
    )
    NOT_PROPOSED = (
        "not_proposed", Fault.AGGREGATOR,
        "Enough stake sent observations, but operators received no valid proposal.",
        "The leaders of the phase's rounds are down, or their proposals were lost or refused.",
        "Check that every allowlisted aggregator is running, and search its log for the phase.",
    )
    NOT_MINED = (
        "not_mined", Fault.AGGREGATOR,
        "Enough stake signed, but no certificate was mined in time.",
        "The quorum was reached just before the deadline, or the aggregators' transactions were delayed.",
        "See the aggregators' logs for their transactions. If the quorum came late, raise the phase's timeout.",
    )
    FORGOTTEN = (
        "forgotten", Fault.NOBODY,
        "No record of the operators' responses is left.",
        (
"The chain stores only results and deadlines. Aggregators lose responses on restart, and the bus keeps "
            "them for a day at most."
),
        "Add another aggregator or the bus to the network file, or read the operators' logs with `--log`.",
    )

    # ── Transactions ──────────────────────────────────────────────────────────────────────────────
    ALREADY_DECIDED = (
        "already_decided", Fault.NOBODY,
        "The contract already has this phase's result.",
        "Another aggregator submitted the result first.",
        "Nothing to do.",
    )
    CERTIFICATE_REJECTED = (
        "certificate_rejected", Fault.AGGREGATOR,
        "The contract rejects the certificate.",
        "The certificate's signature, non-signer witnesses or reference timestamp failed verification.",
        "Report this as an aggregator bug, and include the execution ID.",
    )
    TOO_MUCH_GAS = (
        "too_much_gas", Fault.WORLD,
        "The call needs more gas than the chain allows in one transaction.",
        "The certificate needs a proof for each non-signer, or the call stores a large result or workflow.",
        (
"Bring offline operators back, since each additional signer makes the certificate cheaper, or store less "
            "on-chain."
),
    )
    THRESHOLD_NOT_MET = (
        "threshold_not_met", Fault.AGGREGATOR,
        "The certificate carries less stake than the phase's threshold.",
        "The aggregator submitted the certificate before enough operators had signed.",
        "Report this as an aggregator bug, and include the execution ID.",
    )
    CALL_REFUSED = (
        "call_refused", Fault.USER,
        "The contract rejects the call.",
        "The call violates one of the contract's rules. The name of the custom error identifies the rule.",
        "Correct the call. The manual's page reference/errors explains each error.",
    )
    CONSUMER_FAILED = (
        "consumer_failed", Fault.AUTHOR,
        "The consumer contract did not accept the result.",
        (
"The consumer reverted, ran out of gas or does not exist; see its error for details. The phase itself is "
            "complete."
),
        (
            "Raise `gas_limit` if the error states a need. Otherwise fix the consumer, or set another one with "
            "`setConsumer`. To deliver the result manually, run `hourglass workflow deliver`."
        ),
    )
    GUARD_STOPPED = (
        "guard_stopped", Fault.WORLD,
        "The guardian stopped deliveries and feeds on this chain.",
        (
            "The guard is stopped, or the execution started before the guard was resumed. Its phases' results are "
                "never delivered. A stream keeps running, but its feeds take no update during the stop."
        ),
        (
            "Ask the AVS why it stopped, and wait until its owner has run `hourglass guardian resume`. A running "
                "stream then updates its feeds by itself: do not start it again, unless aggregators report "
                "`stream_table_rejected` or `stream_disarmed`. For a phase's result, start a new execution."
        ),
    )
    VERSION_NOT_TRUSTED = (
        "version_not_trusted", Fault.AUTHOR,
        "The consumer's trust policy does not admit this version of the workflow.",
        (
            "The definition was never proposed, is waiting for its delay, was vetoed or revoked, or breaks the policy. "
            "With `OtherMeaning`, its phase has another name or other decimals than the feed."
        ),
        (
            "Run `hourglass policy show` for the consumer's policy. If you did not register this version, treat the "
            "creator's key as stolen."
        ),
    )
    REFUND_NOT_DUE = (
        "refund_not_due", Fault.NOBODY,
        "The stream's deposit cannot be refunded yet.",
        "The execution is still running, or aggregators may still settle its last ticks.",
        "`hourglass fees bill` shows when the refund is due.",
    )
    NOT_DUE = (
        "not_due", Fault.NOBODY,
        "The schedule is not due.",
        (
"The schedule's next start is in the future, the schedule is paused, or it is waiting for the previous "
            "execution."
),
        "Nothing to do. `hourglass schedule show` prints the schedule's next start.",
    )
    SCHEDULE_UNPAID = (
        "schedule_unpaid", Fault.USER,
        "The schedule cannot pay for a start.",
        "The schedule's deposit is used up, its daily limit is reached, or gas costs more than the schedule pays.",
        (
"The schedule's owner can add ether with `hourglass schedule deposit`, or raise the limit with `hourglass "
            "schedule limit`."
),
    )
    SCHEDULE_RUNS_DRY = (
        "schedule_runs_dry", Fault.USER,
        "The schedule's deposit will run out in a few days.",
        "At the schedule's current rate of executions, the deposit will soon be used up.",
        "Its owner can add ether with `hourglass fees deposit`, or `schedule deposit` if it has its own deposit.",
    )
    SCHEDULE_UNSERVED = (
        "schedule_unserved", Fault.AGGREGATOR,
        "The schedule is due, but no aggregator has started it.",
        "All aggregators are down, or their settings lack `chain.schedules`.",
        "Start an aggregator with `chain.schedules` set. Until then, anyone can call the schedule's `start()`.",
    )
    SERVICE_STOPPED = (
        "service_stopped", Fault.AUTHOR,
        "Nothing starts this service's executions.",
        "The service is not published, was closed, or its schedules are paused or have ended.",
        "Run `hourglass release publish` in the project, or `hourglass schedule resume` for a paused schedule.",
    )
    RELEASE_FAULTY = (
        "release_faulty", Fault.AUTHOR,
        "A phase of the published version does not run as its source says.",
        "The release's compiler lost a join, compared a Uint256 as signed, or rejected a condition's bool.",
        "Run `hourglass release publish` with this version of Hourglass, once a quorum of operators has upgraded.",
    )
    HEALTH_UNKNOWN = (
        "health_unknown", Fault.USER,
        "A part of this service's state could not be read.",
        "An RPC endpoint, the bus or every aggregator did not respond, or the network file does not name it.",
        "Check the network file's `aggregators`, `bus` and `chains`, and ask the AVS whether its nodes are running.",
    )
    DELIVERY_OVERDUE = (
        "delivery_overdue", Fault.AGGREGATOR,
        "A result has not reached its consumer in time.",
        "No aggregator sent the delivery, or a consumer on a destination chain rejects it.",
        "Check the consumer and the aggregators. Anyone can deliver the result with `hourglass workflow deliver`.",
    )
    CALL_FAILS = (
        "call_fails", Fault.AUTHOR,
        "A certified call would revert, so it is not sent.",
        "The target is paused or rejects the sender, a rival was faster, or the call is unlisted or needs more gas.",
        "Read the error. Unless it passes, admit the forwarder, fix `calls` or `gas_limit`, or use `omit_failing`.",
    )
    CALL_OVERDUE = (
        "call_overdue", Fault.AGGREGATOR,
        "A certified call has not been made in time.",
        "No aggregator serves the forwarder's chain, nothing pays for the call, or the forwarder rejects its proof.",
        "Check the gas deposit and the aggregators. Anyone can submit a tick with `hourglass stream --feed`.",
    )
    CALL_EXPIRED = (
        "call_expired", Fault.AUTHOR,
        "A certified call expired before it could act.",
        "The target rejected the call, nothing paid for it, or no aggregator sent it in time.",
        "Check whether the need remains, and remove the obstacle. A later tick or execution decides again.",
    )
    CALL_INEFFECTIVE = (
        "call_ineffective", Fault.AUTHOR,
        "The target accepts a call, but the need remains.",
        "The target catches its own error, its effect is asynchronous, or the check does not see the effect.",
        "Make the check return None once the call has been made. Repetitions wait longer each time, up to an hour.",
    )
    FEED_HALTED = (
        "feed_halted", Fault.AUTHOR,
        "A feed is halted, so its reads revert.",
        "A certified value is beyond the feed's bounds.",
        "Check the price's sources. The feed resumes by itself once a value is within its bounds.",
    )
    FEED_OVERDUE = (
        "feed_overdue", Fault.AGGREGATOR,
        "A feed's value is older than its heartbeat.",
        "The stream has no values, the feed rejects them, or no aggregator sends the update.",
        "Check the stream and the gas deposit. Anyone can update the feed with `hourglass stream --feed`.",
    )
    DELIVERY_UNPAID = (
        "delivery_unpaid", Fault.AUTHOR,
        "The delivery of this result is not funded.",
        (
"The creator's balance, budget or daily allowance is too low, and this aggregator sends only deliveries "
            "that are reimbursed."
),
        (
            "The creator can add ether or raise the budget with `hourglass fees deposit`, and runs `fees allow` if "
            "`fees show` lists nothing for deliveries. The aggregator can set `deliver_unpaid: true`."
        ),
    )
    FEED_UNPAID = (
        "feed_unpaid", Fault.AUTHOR,
        "The aggregator does not pay for this feed's updates.",
        "The creator's gas deposit does not cover the update, and the aggregator's `feeds_of` omits the creator.",
        "Check `hourglass gas show` on the chain of the feed or forwarder, or run `hourglass stream --feed` yourself.",
    )
    RESERVE_LOW = (
        "reserve_low", Fault.AUTHOR,
        "A feed's reserve could not pay for a halt during a gas spike.",
        "The gas deposit has no reserve for the feed, or too little of it is left.",
        "Until the reserve is refilled, readers may get the price from before a crash.",
    )
    PAUSED = (
        "paused", Fault.WORLD,
        "The state machine is paused.",
        "A pauser has suspended registrations, new executions, triggers and submissions. Deadlines keep running.",
        "Wait until the contract is unpaused, or contact its admin.",
    )
    BALANCE_SPENT = (
        "balance_spent", Fault.AUTHOR,
        "The payer's balance or daily budget in the fee vault does not cover the transaction.",
        "The balance is too low, today's budget is spent, or gas costs more than the payer covers.",
        "Check `hourglass fees show`. Add ether with `hourglass fees deposit`, or raise the budget with `--per-day`.",
    )
    FEE_NOT_MET = (
        "fee_not_met", Fault.USER,
        "The fee cannot be paid as offered.",
        "The price has changed or exceeds the payer's limit, or ether was sent although there is no fee vault.",
        "Query the current price, and pay exactly that amount.",
    )
    TRIGGER_DATA_INVALID = (
        "trigger_data_invalid", Fault.USER,
        "The trigger data does not match the phase's condition.",
        "The trigger data is too long, or is not encoded as the condition type requires.",
        "Encode the data as described in the manual's page reference/triggers.",
    )
    NOT_WAITING = (
        "not_waiting", Fault.NOBODY,
        "The phase is not waiting for a trigger.",
        "The phase was already triggered or has ended, or operators evaluate its condition themselves.",
        "Nothing to do.",
    )
    EXECUTION_CANCELLED = (
        "execution_cancelled", Fault.USER,
        "The execution was cancelled by its initiator.",
        "The contract accepts no further results. Fees for the remaining phases are refunded to the payer's credit.",
        "Start a new execution if you still need the result.",
    )
    DEADLINE_NOT_PASSED = (
        "deadline_not_passed", Fault.NOBODY,
        "The phase's deadline has not passed yet.",
        "A call tried to time out the phase before the block timestamp had passed its deadline.",
        "Nothing to do: the call is retried after the deadline.",
    )
    REQUIRED_STAKE_NOT_MET = (
        "required_stake_not_met", Fault.AUTHOR,
        "The operator set has less stake than the phase or a contract requires.",
        "The total stake in the latest operator table is zero, or below the minimum of the phase or contract.",
        (
            "Have operators allocate more stake. A new version can lower a phase's required stake, but the minimum of "
            "a feed or a deliveries contract is immutable."
        ),
    )
    BN254_ENDED = (
        "bn254_ended", Fault.AUTHOR,
        "The contract no longer accepts signatures by BN254 keys.",
        "The phase's operator set uses BN254 keys, and the admin's cutoff time for BN254 signatures has passed.",
        "Register the workflow for an operator set with ECDSA keys. See the manual's page operators/leave-bn254.",
    )
    TRANSACTION_REVERTED = (
        "transaction_reverted", Fault.WORLD,
        "The transaction was mined and reverted.",
        "The chain's state changed between simulation and inclusion, usually because another node submitted first.",
        "See the revert reason in the error detail. `hourglass status` shows the current on-chain state.",
    )
    TRANSACTION_FAILED = (
        "transaction_failed", Fault.WORLD,
        "The transaction could not be sent or was not mined in time.",
        "The RPC endpoint rejected the transaction, the gas fee was too low, or the account lacks ether.",
        (
            "Check the account's balance and the RPC endpoint. The node keeps retrying the same transaction, so it "
                "never pays twice."
        ),
    )
    NONCE_USED = (
        "nonce_used", Fault.WORLD,
        "The account's nonce was already used.",
        "Another program uses the same key, or the RPC endpoint lags.",
        "Give every node its own account. The node resends with the next nonce if the call is still needed.",
    )
    REPLACEMENT_UNDERPRICED = (
        "replacement_underpriced", Fault.WORLD,
        "The transaction's fee is too low to replace the pending transaction with the same nonce.",
        (
"A replacement needs a 10% higher fee, and another program or an earlier run sent a transaction with a "
            "similar fee."
),
        "Nothing to do: the node raises the fee, up to `chain.max_fee_gwei`.",
    )
    INSUFFICIENT_FUNDS = (
        "insufficient_funds", Fault.OPERATOR,
        "The account has too little ether for the transaction.",
        "The balance is below the gas limit times the maximum fee per gas, plus the call's value.",
        "Send ether to the account. The node then continues automatically.",
    )
    FEE_TOO_LOW = (
        "fee_too_low", Fault.WORLD,
        "The chain's base fee is above this node's limit.",
        "The base fee exceeds `chain.max_fee_gwei`, or has risen above the transaction's maximum fee.",
        "Wait until the base fee falls, or raise `chain.max_fee_gwei`.",
    )
    SPEND_CAPPED = (
        "spend_capped", Fault.OPERATOR,
        "The daily budget for gas is used up.",
        (
"The cost of the last 24 hours' transactions, including pending ones, has reached "
            "`chain.budget_ether_per_day`."
),
        "Wait until older costs leave the 24-hour window, or raise the budget and restart the node.",
    )
    STRANGERS_CAPPED = (
        "strangers_capped", Fault.NOBODY,
        "This aggregator's daily gas budget for unsponsored executions is used up.",
        (
"Gas for fee-less executions that neither the creator nor a trusted account started has reached its daily "
            "limit, or all spending has reached three quarters of `chain.budget_ether_per_day`."
),
        (
"Wait: these executions resume within 24 hours. To change the limit, see "
            "the manual's page operators/run-an-aggregator#spending-limit-for-third-party-executions."
),
    )
    STREAM_DECLINED = (
        "stream_declined", Fault.NOBODY,
        "This stream has no sponsor, so the aggregator does not send it to operators.",
        (
"Neither the workflow's creator nor a trusted account started the stream, which could occupy operators for "
            "days."
),
        (
"Start the stream from the creator's account or schedule, or ask the creator to trust your account "
            "(`setStarter`)."
),
    )
    FEE_CAPPED = (
        "fee_capped", Fault.OPERATOR,
        "The transaction's fee exceeds the chain endpoint's cap.",
        (
"The gas limit times the maximum fee per gas exceeds the RPC endpoint's fee cap (1 ether by default in "
            "geth)."
),
        "Raise the cap (geth: `--rpc.txfeecap`), use another endpoint, or lower `chain.max_fee_gwei`.",
    )

    # ── Nodes ─────────────────────────────────────────────────────────────────────────────────────
    STARTING = (
        "starting", Fault.NOBODY,
        "The node is still starting.",
        "The node is waiting for the bus or the chain, or is reading past events.",
        "Wait. If startup takes long, see the node's log.",
    )
    STOPPING = (
        "stopping", Fault.NOBODY,
        "The node is shutting down and accepts no new work.",
        "The node drains its in-flight work for at most `stop_grace_s`.",
        "Nothing to do: the restarted node or another node takes over.",
    )
    CLOCK_WRONG = (
        "clock_wrong", Fault.OPERATOR,
        "This machine's clock is wrong.",
        "The local clock differs from the bus server's clock, or the head block's timestamp is in the future.",
        "Synchronize the clock with NTP. If every node reports this, correct the bus server's clock.",
    )
    BUSY = (
        "busy", Fault.OPERATOR,
        "The node is overloaded and temporarily accepts no new work.",
        "Requests arrive faster than the handlers, the RPC endpoint and the bus can serve them.",
        "Check for a slow handler or RPC endpoint. If there is none, add capacity.",
    )

    # ── External services ─────────────────────────────────────────────────────────────────────────
    CHAIN_UNREACHABLE = (
        "chain_unreachable", Fault.WORLD,
        "The chain endpoint does not respond.",
        "The RPC endpoint is down, refuses the connection, or is too slow.",
        "Check `chain.rpc_url`, and that the endpoint is up. The node misses phases until then.",
    )
    RATE_LIMITED = (
        "rate_limited", Fault.OPERATOR,
        "The chain endpoint is rate-limiting requests.",
        "This node, or others with the same API key, sent more requests than the provider allows.",
        "Raise the limit with the provider, or add another provider's endpoint to `chain.fallback_rpc_urls`.",
    )
    PLAN_EXHAUSTED = (
        "plan_exhausted", Fault.OPERATOR,
        "The plan of the chain endpoint is used up.",
        "The requests with this API key have reached the provider's daily or monthly allowance.",
        "Buy a larger plan, or add another provider's endpoint to `chain.fallback_rpc_urls`.",
    )
    ENDPOINT_REFUSED = (
        "endpoint_refused", Fault.WORLD,
        "The chain endpoint rejects the request.",
        "The RPC endpoint limits block ranges, does not support the method, or does not have the block.",
        "See the endpoint's error message. If the error persists, use another endpoint.",
    )
    ENDPOINTS_DISAGREE = (
        "endpoints_disagree", Fault.WORLD,
        "Two chain endpoints return different data for the same block.",
        "One of the RPC endpoints is malicious or faulty, or follows another fork.",
        (
            "Find the incorrect endpoint in the log, and replace it. Nothing is signed without a quorum of "
                "endpoints."
        ),
    )
    ENDPOINT_LAGS = (
        "endpoint_lags", Fault.WORLD,
        "The chain endpoint lags behind the chain head.",
        (
            "The RPC endpoint is still syncing, has stalled, or has lost its peers. Alternatively, the chain "
                "itself has halted, or this machine's clock is ahead."
        ),
        (
"Nothing to do if there is a fallback endpoint. Otherwise replace the endpoint if a block explorer shows "
            "newer blocks."
),
    )
    CONTRACT_MISSING = (
        "contract_missing", Fault.USER,
        "The expected contract was not found at the configured address.",
        "The configured address is wrong, or the RPC endpoint serves another chain.",
        "Check `chain.state_machine`, and the endpoint's chain id.",
    )
    CONTRACT_OUTDATED = (
        "contract_outdated", Fault.USER,
        "The state machine is from an older release and lacks a required function.",
        "The workflow uses a feature that only later contract releases support.",
        "Avoid the feature, or follow the manual's page reference/safe-batches#upgrade-the-state-machine.",
    )
    NO_FEE_VAULT = (
        "no_fee_vault", Fault.USER,
        "There are no fees to pay, claim or withdraw.",
        "The state machine has no fee vault, which is optional.",
        (
            "Nothing to do: executions cost only gas. To use an earlier vault, pass `--vault`. To add one, see "
                "the manual's page concepts/fees#the-fee-vault."
        ),
    )
    BUS_UNREACHABLE = (
        "bus_unreachable", Fault.WORLD,
        "The bus does not respond.",
        (
            "NATS is down, restarting or too slow, a stream has no leader, the network is partitioned, or no "
                "aggregator has created the streams yet."
        ),
        "Check `bus.url`, and that the server runs with JetStream. In a cluster, query each server's `/healthz`.",
    )
    BUS_DENIED = (
        "bus_denied", Fault.OPERATOR,
        "The bus refused the operation.",
        "The server does not know this node's key, or the key has no permission for the subject named in the error.",
        (
"Send the public key from `hourglass bus key` to the bus administrator, who adds it with `hourglass bus "
            "init`."
),
    )
    BUS_UNTRUSTED = (
        "bus_untrusted", Fault.USER,
        "The bus server's certificate is not valid, or it offers no TLS.",
        (
"`bus.tls.ca_file` contains the wrong CA, the certificate is for another host name, or the server has TLS "
            "disabled."
),
        (
"Get the CA certificate from the bus administrator, and use the server certificate's host name in "
            "`bus.url`."
),
    )
    BUS_CERTIFICATE_EXPIRED = (
        "bus_certificate_expired", Fault.WORLD,
        "The bus server's certificate has expired, or is not valid yet.",
        "The certificate was not renewed, or this machine's clock is wrong.",
        (
"Ask the bus administrator to run `hourglass bus renew`. If other nodes can connect, correct this "
            "machine's clock."
),
    )
    ADDRESS_FORBIDDEN = (
        "address_forbidden", Fault.AUTHOR,
        "The agent does not send requests to this URL.",
        "The URL is malformed or not HTTPS, or its host has a private, loopback or other non-public address.",
        "Use a public HTTPS server, or ask the operators to allow the host as a private host.",
    )
    HOST_NOT_DECLARED = (
        "host_not_declared", Fault.AUTHOR,
        "The handler sent a request to a host that its workflow does not declare.",
        "The URL, or the target of a redirect, is not in the workflow's `hosts`.",
        "Add the host to `Workflow(..., hosts=[...])`.",
    )
    HOST_NOT_ALLOWED = (
        "host_not_allowed", Fault.OPERATOR,
        "The operator does not allow requests to this host.",
        "The host is not in the operator's `egress.allowed_hosts`, or the operator's proxy refuses it.",
        "Add the host to `egress.allowed_hosts`, and to the proxy's rules.",
    )
    HTTP_REQUEST_INVALID = (
        "http_request_invalid", Fault.AUTHOR,
        "The agent does not send this HTTP request.",
        "The request is malformed, or has a method or header that handlers may not use.",
        "Correct the request.",
    )
    HTTP_LIMIT_EXCEEDED = (
        "http_limit_exceeded", Fault.AUTHOR,
        "An HTTP request or its response exceeds a limit.",
        "The request's headers or body, or the response's body, is too large.",
        "Transfer less data, or ask the operators to raise the limit in their `egress` settings.",
    )
    HTTP_UNREACHABLE = (
        "http_unreachable", Fault.WORLD,
        "The agent could not connect to a handler's HTTP server.",
        "The DNS lookup, the proxy, the connection or the TLS handshake failed, so the request was not sent.",
        "Check the host's name and certificate, and the operator's firewall and `egress.proxy`.",
    )
    HTTP_FAILED = (
        "http_failed", Fault.WORLD,
        "A handler's HTTP request received no valid response.",
        "The connection broke, or the response was malformed. The server may have acted on the request.",
        "Retry if the request is idempotent, or use another data source.",
    )
    HTTP_TIMED_OUT = (
        "http_timed_out", Fault.WORLD,
        "A handler's HTTP request timed out.",
        "The server was slow, or the request waited for the author's rate or concurrency limit.",
        "Raise the request's timeout, or send fewer requests.",
    )
    NO_HTTP = (
        "no_http", Fault.USER,
        "The handler uses `ctx.http`, which is not available here.",
        "The handler runs in another process, in a test without `http=` or in a replay, or its call has ended.",
        "Await requests in the handler itself. In a test, pass `http=`.",
    )
    SECRET_MISSING = (
        "secret_missing", Fault.OPERATOR,
        "The operator has not supplied a secret that the workflow declares.",
        "The secret is not in the `egress` settings, is bound to other hosts, or has an unusable file.",
        "Add the secret to `egress.secrets`, with its file and hosts. `hourglass doctor` shows the cause.",
    )
    SECRET_NOT_ALLOWED = (
        "secret_not_allowed", Fault.AUTHOR,
        "The request could expose one of the operator's secrets.",
        "The secret is undeclared, or not allowed for this host or place, or the response could not be scrubbed.",
        "Declare the secret and send it in an allowed header, or ask the operators to allow the host or place.",
    )
    BUNDLE_UNAVAILABLE = (
        "bundle_unavailable", Fault.AUTHOR,
        "Neither the bus nor a mirror returned the release's bundle.",
        "The bus was wiped, newer bundles evicted this one, or the bus and the mirrors are unreachable.",
        "Run `hourglass release publish` again from the same source, which uploads the bundle again.",
    )
    DOWNLOAD_INVALID = (
        "download_invalid", Fault.AUTHOR,
        "The bundle's download was rejected.",
        "The stored or announced bundle is too large, is malformed, or does not match its digest.",
        "Run `hourglass release publish` again, which replaces a corrupt copy on the bus. Check the mirrors' files.",
    )
    BUCKET_UNAVAILABLE = (
        "bucket_unavailable", Fault.WORLD,
        "The bus has no usable bucket for this creator's bundles.",
        "The creator is not an author on this bus, or the bucket is missing or too small.",
        "Ask the bus administrator to run `hourglass bus init --author` and `bus buckets`, or publish to a mirror.",
    )
    BUS_FULL = (
        "bus_full", Fault.WORLD,
        "The bus has run out of storage.",
        "The server's disk is full, or has reached `max_file_store`.",
        (
            "Free disk space or raise `max_file_store`, then restart the server. After a failed write, the server "
                "stores nothing until it is restarted."
        ),
    )
    COLLECTOR_UNREACHABLE = (
        "collector_unreachable", Fault.WORLD,
        "The collector does not accept traces.",
        "The trace collector is down, requires a token, or does not accept OTLP over HTTP at this address.",
        "Check `tracing.endpoint` and `tracing.headers_file`. The node keeps working and buffers its latest spans.",
    )

    WEBHOOK_UNREACHABLE = (
        "webhook_unreachable", Fault.WORLD,
        "The alert webhook does not respond.",
        "The webhook is down, overloaded or too slow, or a firewall blocks this node.",
        (
"Check `alerts.url`, and that the node can connect to it. The node keeps working, and sends alerts once "
            "the webhook responds."
),
    )
    WEBHOOK_REFUSED = (
        "webhook_refused", Fault.USER,
        "The webhook rejects alerts.",
        "The token or path is wrong, or the webhook does not accept the Prometheus Alertmanager format.",
        "Check `alerts.url` and `alerts.token_file`. Run `hourglass alerts test` to send a test alert.",
    )

    # ── Release bundles ───────────────────────────────────────────────────────────────────────────────
    BUNDLE_DIGEST_MISMATCH = (
        "bundle_digest_mismatch", Fault.WORLD,
        "The bundle does not match its digest.",
        "The file is damaged, was replaced, or belongs to another release.",
        "Check the digest, and fetch the bundle from another source.",
    )
    BUNDLE_TOO_LARGE = (
        "bundle_too_large", Fault.AUTHOR,
        "The bundle is too large.",
        "Its size, file count or manifest exceeds a limit in the manual's page reference/releases.",
        "Omit files with `release.exclude` in hourglass.yaml, or move large data into a dependency.",
    )
    BUNDLE_CORRUPT = (
        "bundle_corrupt", Fault.AUTHOR,
        "The bundle is not a canonical archive.",
        "The archive was truncated, or was written or repacked by another tool.",
        "Build it with `hourglass release build`, and publish it unchanged.",
    )
    BUNDLE_UNSAFE_ENTRY = (
        "bundle_unsafe_entry", Fault.AUTHOR,
        "A file is not allowed in a bundle.",
        "It is a link, a device or compiled code, or its path or source encoding is unsafe or ambiguous.",
        "Rename or convert the file, or omit it with `release.exclude` in hourglass.yaml.",
    )
    BUNDLE_FORMAT_UNSUPPORTED = (
        "bundle_format_unsupported", Fault.OPERATOR,
        "The bundle has a newer format, or follows newer rules.",
        "The author built it with a later version of Hourglass.",
        "Upgrade Hourglass. Until a quorum of operators has, the author can lower `rules` in hourglass.yaml.",
    )
    RELEASE_DIFFERS = (
        "release_differs", Fault.AUTHOR,
        "The workflow's latest version runs other code than expected.",
        "The latest version is a release, and the local source or the given digest is not that release.",
        "Publish changed code with `hourglass release publish`. To stop using releases, pass `--without-release`.",
    )
    BUNDLE_INCOMPLETE = (
        "bundle_incomplete", Fault.AUTHOR,
        "The bundle lacks something that its workflows need.",
        "A package is not locked, or a module or data file is outside the project folder or omitted from the bundle.",
        "Lock a package with `uv add`. Keep a file in the project, and check `release.include` in hourglass.yaml.",
    )
    MANIFEST_INVALID = (
        "manifest_invalid", Fault.AUTHOR,
        "The bundle's manifest is invalid.",
        "A workflow, host, secret or dependency is malformed or repeated, or there are too many of them.",
        "Correct the entry, and build the bundle with `hourglass release build`.",
    )
    KEY_IN_BUNDLE = (
        "key_in_bundle", Fault.AUTHOR,
        "The bundle would publish a key.",
        "A selected file has the name or the content of a private key, a keystore or a credentials file.",
        "Move the file out of the project, or omit it with `release.exclude` in hourglass.yaml.",
    )
    REQUIREMENTS_NOT_LOCKED = (
        "requirements_not_locked", Fault.AUTHOR,
        "The project's dependencies are not locked by hash.",
        "The lock file excludes the operators' Python, or has an entry without hashes, a URL, a path or an option.",
        "Run `uv lock`, or `uv pip compile --universal --python-version 3.14 --generate-hashes` for requirements.txt.",
    )
    INDEX_UNREACHABLE = (
        "index_unreachable", Fault.OPERATOR,
        "The release's dependencies could not be downloaded.",
        "The package index is unreachable or too slow, or rejects the operator's credentials.",
        "Check the package index in the agent's `releases` settings.",
    )
    WHEEL_UNAVAILABLE = (
        "wheel_unavailable", Fault.AUTHOR,
        "A dependency has no usable wheel.",
        "The operator's index lacks the version, has only its source, or has no locked wheel for this platform.",
        "Lock a version that has wheels for the operators' platforms, or ask the operator to add it to their index.",
    )
    WHEEL_INVALID = (
        "wheel_invalid", Fault.AUTHOR,
        "A dependency's wheel is corrupt or unsafe.",
        "The wheel is not a valid zip archive, or has a link, a device or a path outside its folder.",
        "Lock another version of the package.",
    )
    DEPENDENCIES_TOO_LARGE = (
        "dependencies_too_large", Fault.AUTHOR,
        "The release's dependencies are too large.",
        "Their download size, unpacked size or file count exceeds the operator's limit.",
        "Use fewer or smaller dependencies.",
    )
    CREATOR_NOT_ACCEPTED = (
        "creator_not_accepted", Fault.OPERATOR,
        "This agent does not accept releases of the workflow's creator.",
        "The release's creator is not in the agent's `releases.creators`, or is bound to other operator sets.",
        "Add the address to `releases.creators`, or the set to its `operator_sets`.",
    )
    RELEASE_UNANNOUNCED = (
        "release_unannounced", Fault.AUTHOR,
        "The workflow's creator has not announced its release.",
        "The release was withdrawn, another account announced it, or the agent has not polled the contract since.",
        "If this persists, run `hourglass release publish` with the account that registered the workflow.",
    )
    RELEASE_DELAYED = (
        "release_delayed", Fault.AUTHOR,
        "The operator's review delay for the release has not ended.",
        "The workflow was registered before this operator's `delay_s` had passed, or its bundle was unavailable.",
        "Wait, or ask the operator to run `hourglass agent approve`. Register a release only when a quorum is ready.",
    )
    RELEASE_UNAPPROVED = (
        "release_unapproved", Fault.OPERATOR,
        "The release is waiting for the operator's approval.",
        "The operator approves each of this creator's releases manually, or no baseline covers this release.",
        "Run `hourglass agent review DIGEST`, then `hourglass agent approve` or `hourglass agent reject`.",
    )
    RELEASE_REJECTED = (
        "release_rejected", Fault.AUTHOR,
        "The operator has rejected the release.",
        "The operator rejected it by command or in the settings, or the agent cannot read the operator's decision.",
        "Ask the operator for the reason, and publish another release or roll back.",
    )
    RELEASE_STARTING = (
        "release_starting", Fault.NOBODY,
        "The release is being installed or started.",
        "The release is new or was evicted, or the agent has just started.",
        "Nothing to do: the aggregator resends the request.",
    )
    RELEASE_BUSY = (
        "release_busy", Fault.OPERATOR,
        "The creator's releases are at their concurrency limit.",
        "More calls or releases are running than the operator's `max_calls` or `max_processes` allows.",
        "The aggregator resends the request. If phases time out, raise the limit for this creator.",
    )
    RELEASE_MISMATCH = (
        "release_mismatch", Fault.AUTHOR,
        "The release does not compile to the registered definition.",
        "The definition was written by hand, or the code builds another definition in the operator's sandbox.",
        "Register with `hourglass release publish`. A definition must not depend on the machine or its environment.",
    )
    RELEASE_STORAGE_FAILED = (
        "release_storage_failed", Fault.OPERATOR,
        "The release cannot be stored.",
        "`releases.directory` is full or not writable, or the release exceeds the creator's `disk_mib`.",
        "Free disk space, or raise `disk_mib`. The agent retries by itself.",
    )

    # ── Definitions, configuration, keys, commands ────────────────────────────────────────────────
    INVALID_DEFINITION = (
        "invalid_definition", Fault.AUTHOR,
        "The workflow definition is invalid.",
        "The definition violates a validation rule. The error message names the phase and the rule.",
        "Correct the definition. The manual's page reference/errors explains every rule.",
    )
    CODE_DOES_NOT_LOAD = (
        "code_does_not_load", Fault.AUTHOR,
        "The workflow's code does not load.",
        "Importing the code raised an exception, because of a bug or a missing module or environment variable.",
        (
"Fix the reported line, or supply the missing module or variable. Handlers see only variables in the "
            "agent's `environment`."
),
    )
    STORY_FAILED = (
        "story_failed", Fault.AUTHOR,
        "The project's story failed.",
        "`prepare` or `play` in story.py raised an exception on the local network.",
        "Check the reported line. If the story timed out, `hourglass status` shows what it was waiting for.",
    )
    LOCAL_SERVER_EXITED = (
        "local_server_exited", Fault.WORLD,
        "A server of the local network has exited.",
        "anvil or nats-server crashed, ran out of memory or was killed while `hourglass dev` was running.",
        "Remove the cause that the server's output shows, and start `hourglass dev` again.",
    )
    COVER_TOO_LATE = (
        "cover_too_late", Fault.USER,
        "An execution that has started cannot be insured.",
        "Insurance is sold only in the transaction that starts an execution, before the outcome can be known.",
        "Buy insurance when you start the execution, with `hourglass workflow execute --cover`.",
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
        "The account is not authorized for this call.",
        (
"The account lacks the required role, is not a trigger source of the workflow, or did not start the "
            "execution."
),
        "Ask the contract's admin for the role, or use another account.",
    )
    RECORDING_UNUSABLE = (
        "recording_unusable", Fault.USER,
        "The recording cannot be replayed.",
        "The file is not a recording, was written by a later release, or was altered or truncated.",
        "Record the execution again: `hourglass export EXECUTION`.",
    )
    UNKNOWN_NAME = (
        "unknown_name", Fault.USER,
        "The name or ID was not found.",
        "The name or ID is misspelled, was never registered, or was registered by another creator.",
        "Check the spelling.",
    )
    UNTRUSTED_FILE = (
        "untrusted_file", Fault.USER,
        "An automatically discovered file is not trusted.",
        (
"The file belongs to another user, or references secrets outside its own folder. Its author could act with "
            "your privileges."
),
        "Allow the file only if you trust its author.",
    )
    # fmt: on


UNINFORMATIVE_REASONS = frozenset(
    {
        Reason.STILL_WORKING,
        Reason.FULL_PROPOSAL_NEEDED,
        Reason.TICK_MISSED,
        Reason.PHASE_NOT_OPEN,
        Reason.DEADLINE_PASSED,
    }
)
"""Reasons that only say that an operator is retrying or too late. They do not explain an earlier failure."""
NODE_BLOCKING_REASONS = frozenset(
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
        Reason.PLAN_EXHAUSTED,
        Reason.RATE_LIMITED,
        Reason.SIGNER_REFUSED,
        Reason.SIGNER_UNREACHABLE,
        Reason.SPEND_CAPPED,
        Reason.WRONG_CHAIN,
    }
)
"""Reasons that block all of a node's work. They are logged as warnings or errors, and not repeated for each phase."""
PROVIDER_LIMIT_REASONS = frozenset({Reason.RATE_LIMITED, Reason.PLAN_EXHAUSTED})
RETRYABLE_RPC_REASONS = PROVIDER_LIMIT_REASONS | {Reason.CHAIN_UNREACHABLE}
"""Reasons for which an RPC request may succeed on another endpoint or on a retry."""
HANDLER_FAILURE_REASONS = frozenset(
    {
        Reason.HANDLER_FAILED,
        Reason.HANDLER_WRONG_TYPE,
        Reason.PERFORMER_WRONG_ANSWER,
        Reason.PERMANENT_ERROR,
        Reason.REDUCER_FAILED,
        Reason.RESULT_TOO_LARGE,
        Reason.SECRET_IN_RESULT,
        Reason.TOO_MANY_READS,
    }
)
"""Failures of the workflow's own code, which are expected to recur with the same inputs."""
UNAVAILABLE_REASONS = frozenset(
    {Reason.BLOCK_REPLACED, *(reason for reason in Reason if reason.fault in (Fault.WORLD, Fault.OPERATOR))}
) - {Reason.PERFORMER_CRASHED}
"""The errors that no change to the handler would cure. A crash is not among them, because the handler can cause one."""
UNANSWERED_REASONS = frozenset({Reason.HTTP_TIMED_OUT, Reason.CHAIN_UNREACHABLE})
"""The outages that a handler's run also names if its time has ended during a request to a working server."""


CANNOT_SPECULATE_REASONS = frozenset({Reason.NOT_AHEAD, Reason.TABLE_UNAVAILABLE, Reason.UNKNOWN_EXECUTION})
"""Reasons with which operators refuse to sign a phase speculatively. Agents of earlier releases look the phase up
on-chain, where it has no operator table or attempt yet.
"""
WAITING_REASONS = frozenset(
    {Reason.CONDITION_UNMET, Reason.ENDPOINT_LAGS, Reason.PHASE_NOT_OPEN, Reason.RELEASE_STARTING}
)
"""Reasons with which a healthy operator refuses a request that came too early. It does no work until it is asked again.

PHASE_NOT_OPEN is the answer of an operator that waits for confirmations.
"""


def is_more_informative(later: Reason | None, earlier: Reason | None) -> bool:
    """Return True if an operator's later failure reason should replace its earlier one. None is an unknown reason.

    A failure of the workflow's code is replaced only by another such failure, because other reasons (a busy process, an
    unreachable endpoint) just mean that the retry did not reach the code.
    """
    return later in HANDLER_FAILURE_REASONS or (
        later not in UNINFORMATIVE_REASONS and earlier not in HANDLER_FAILURE_REASONS
    )


def reason_by_code(code: str) -> Reason | None:
    """Return the reason with this code, or None. Nodes of later releases may send codes that are unknown here."""
    try:
        return Reason(code)  # type: ignore[call-arg]
    except ValueError:
        return None
