# Alerts for agents and aggregators. `promtool test rules alerts_test.yaml` shows when each fires.
# Written by docs/generate.py from hourglass/monitoring/alerts/rules.py: change that, then run `make docs`.
groups:
  - name: hourglass
    interval: 5s
    rules:
      - alert: HourglassNodeDown
        expr: >-
          up{job=~"hourglass-.*"} < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding."
          description: "Check that the node's process is running, and read the end of its log."

      - alert: HourglassNodeNotReady
        expr: >-
          hourglass_agent_check_passes < 1 or hourglass_aggregator_check_passes < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready: its check `{{ $labels.check }}` fails."
          description: "Run `hourglass health URL` to see the cause and how to fix it."

      - alert: HourglassOperatorNotCounted
        expr: >-
          hourglass_agent_operator_set_counts < 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The signatures of {{ $labels.instance }} do not count in operator set {{ $labels.operator_set }}."
          description: "The latest operator table does not include the operator, or lists a different key. `hourglass doctor` compares the table with the registration. A new registration counts from the next table, which takes minutes if the AVS keeps its own tables."

      - alert: HourglassReleaseWaits
        expr: >-
          hourglass_agent_release_awaits_review > 0
        labels: {severity: warning}
        annotations:
          summary: "Release {{ $labels.digest }} (project {{ $labels.project }} of {{ $labels.creator }}) awaits review on {{ $labels.instance }}."
          description: "Run `hourglass agent review {{ $labels.digest }}` to see its diff and new permissions, with `--url` from another machine. Then approve or reject it. With a delay, a release that you do not reject is accepted."

      - alert: HourglassSettingsNotApplied
        expr: >-
          hourglass_agent_settings_unapplied > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot apply its changed settings file."
          description: "New decisions on releases may not be in force, and a restart may fail. The agent's log has the cause."

      - alert: HourglassReleaseFails
        expr: >-
          hourglass_agent_releases{state=~"failed|missing_secret|missing_endpoint"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} accepted releases of {{ $labels.creator }} cannot run on {{ $labels.instance }}."
          description: "`hourglass doctor` shows the cause, such as a missing secret or wheel. If only the creator can fix a release, reject it to end this alert."

      - alert: HourglassThresholdAtRisk
        expr: >-
          hourglass_aggregator_participating_stake_ratio < 0.05 + hourglass_aggregator_threshold_ratio and hourglass_aggregator_participating_stake_ratio < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The participating stake in operator set {{ $labels.operator_set }} is close to or below the threshold."
          description: "{{ $value | humanizePercentage }} of the operator set's stake is signing. If more operators fail, phases will time out. Find out which operators are not responding."

      - alert: HourglassPhaseAtRisk
        expr: >-
          hourglass_aggregator_phases_at_risk > 0
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} open phases may miss their threshold."
          description: "Run `hourglass status` to see which operators have not signed, and why."

      - alert: HourglassOperatorSilent
        expr: >-
          hourglass_aggregator_operator_participation_ratio < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Operator {{ $labels.operator }} signs fewer than 10% of phases."
          description: "The operator's agent is down, disconnected or refusing to sign. `hourglass status` shows the reason."

      - alert: HourglassWorkShed
        expr: >-
          hourglass_aggregator_overloaded > 0
        for: 30s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} sheds or delays work. The limit is the {{ $labels.limit }}."
          description: "Give the limiting nodes more CPU, or reduce the load. `hourglass health URL` names the slowest operators."

      - alert: HourglassStreamStalled
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"stream_stalled"} > 0
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "A stream of workflow {{ $labels.workflow }} has stopped producing values."
          description: "`hourglass health URL` shows the execution, and `hourglass why EXECUTION` the missing operators."

      - alert: HourglassStreamNotStarted
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"stream_not_started"} > 0
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: "A stream of workflow {{ $labels.workflow }} has had no value since {{ $labels.instance }} opened it."
          description: "If your AVS serves this workflow, treat it as stalled. `hourglass health URL` shows the execution."

      - alert: HourglassStreamTableRejected
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"stream_table_rejected"} > 0
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "A chain rejects the proofs of a stream of workflow {{ $labels.workflow }}."
          description: "`hourglass health URL` shows the execution and the chain. The log says why no replacement starts."

      - alert: HourglassStreamDisarmed
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"stream_disarmed"} > 0
        for: 5s
        labels: {severity: critical}
        annotations:
          summary: "A stream of workflow {{ $labels.workflow }} is watching, but its action would fail."
          description: "`hourglass health URL` shows why. Start the agents that it names, or else restart with a trusted version."

      - alert: HourglassAlarmNotCleared
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"alarm_not_cleared"} > 0
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: "An alarm of workflow {{ $labels.workflow }} persists, so its action is backing off."
          description: "`hourglass health URL` shows the execution. Check the previous execution's delivery with `hourglass status`."

      - alert: HourglassStreamIdle
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"no_values"} > 0
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: "A keyed stream of workflow {{ $labels.workflow }} has no values, because its handler returns no keys."
          description: "Unless its markets are closed, check its sources. `hourglass health URL` shows the execution."

      - alert: HourglassStreamKeyStale
        expr: >-
          hourglass_aggregator_stream_problems{problem=~"key_stale"} > 0
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: "The streams of workflow {{ $labels.workflow }} lack {{ $value }} of their keys."
          description: "`hourglass health URL` shows the execution, and `hourglass why EXECUTION` the keys and the cause."

      - alert: HourglassStreamOperatorAbsent
        expr: >-
          hourglass_aggregator_operator_absent_streams > 0
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: "Operator {{ $labels.operator }} is absent from {{ $value }} of its streams."
          description: "Ask the operator to check its agent and data sources. `hourglass health URL` shows the reason."

      - alert: HourglassAgentMissesTicks
        expr: >-
          hourglass_agent_streams_missing_ticks > 0
        for: 5s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is missing the ticks of a stream of workflow {{ $labels.workflow }}."
          description: "`hourglass health URL` shows the execution and the reason, and the agent's log the handler's error."

      - alert: HourglassOperatorFloods
        expr: >-
          increase(hourglass_aggregator_operator_ignored_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is temporarily ignoring operator {{ $labels.operator }}, which sends too many messages."
          description: "Responses of other operators are still processed. Ask the operator to check for a send loop or a stolen key. To block the operator from the bus, see the manual's page operators/secure-the-bus#flood-protection."

      - alert: HourglassTableOverdue
        expr: >-
          time() - hourglass_aggregator_table_due_timestamp_seconds > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The next operator table of set {{ $labels.operator_set }} is {{ $value | humanizeDuration }} overdue."
          description: "If the AVS keeps its own tables, anyone can refresh a late one with `hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL` or `hourglass avs apply --key FILE`. A destination chain then needs a handover, or the owner's reset once its table has expired. With EigenLayer's tables, report the delay to EigenLayer. `hourglass health URL` shows the chain, what stops first, and when."

      - alert: HourglassTableGoingStale
        expr: >-
          hourglass_aggregator_table_stale_timestamp_seconds - time() < 21600 or hourglass_aggregator_table_stale_timestamp_seconds - time() < 172800 and (time() - hourglass_aggregator_table_due_timestamp_seconds > 0 or hourglass_aggregator_table_stale_timestamp_seconds < hourglass_aggregator_table_due_timestamp_seconds)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The operator table of set {{ $labels.operator_set }} goes stale in {{ $value | humanizeDuration }}."
          description: "A feed then stops, or a phase cannot start. `hourglass health URL` shows which. If the AVS keeps its own tables, anyone can refresh a late one with `hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL` or `hourglass avs apply --key FILE`. A destination chain then needs a handover, or the owner's reset once its table has expired. With EigenLayer's tables, report the delay to EigenLayer. If no table is late, the author must shorten the phase's timeout."

      - alert: HourglassTableRejected
        expr: >-
          hourglass_aggregator_table_rejected > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A feed or a phase cannot use the latest operator table of set {{ $labels.operator_set }}: {{ $labels.reason }}."
          description: "`hourglass health URL` shows the workflow and the limit. Work resumes with the next table that meets it."

      - alert: HourglassRefreshFails
        expr: >-
          hourglass_aggregator_table_refresh_failing > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot refresh the operator table of set {{ $labels.operator_set }}: {{ $labels.reason }}."
          description: "Work stops when the table expires. Check the aggregator's balance, `chain.max_fee_gwei` and `chain.budget_ether_per_day`, or refresh from another account with `hourglass avs apply --key FILE`, which may also top up the verifier from that account."

      - alert: HourglassVerifierBalanceLow
        expr: >-
          hourglass_aggregator_verifier_funded_refreshes < 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The verifier {{ $labels.verifier }} can reimburse only {{ $value }} more refreshes of its operator tables."
          description: "Send ether to the verifier, or run `hourglass avs apply --key FILE`. Without ether, aggregators pay for refreshes themselves, and moved stake counts only from the next regular refresh."

      - alert: HourglassFalseTable
        expr: >-
          hourglass_aggregator_false_tables > 0
        labels: {severity: critical}
        annotations:
          summary: "Block {{ $labels.block }} of chain {{ $labels.chain }} stored a false operator table for set {{ $labels.operator_set }}."
          description: "Whoever has its keys can forge every result on that chain. The guardian must run `hourglass guardian stop` on every chain at once. Then follow the manual's page reference/operator-tables#after-a-false-handover."

      - alert: HourglassQuorumSignedFalseTable
        expr: >-
          hourglass_aggregator_handover_failing{reason=~"table_false"} > 0
        labels: {severity: critical}
        annotations:
          summary: "A quorum of set {{ $labels.operator_set }} has signed a false operator table for chain {{ $labels.chain }}."
          description: "This node did not send it, but anyone can. The guardian must run `hourglass guardian stop` on every chain at once, unless this node's own RPC endpoint is wrong."

      - alert: HourglassTableAuditIncomplete
        expr: >-
          hourglass_aggregator_table_audit_gap_seconds > 600
        labels: {severity: warning}
        annotations:
          summary: "A false operator table on chain {{ $labels.chain }} could have gone unnoticed for {{ $value | humanizeDuration }}."
          description: "Check this node's RPC endpoints of that chain and of the stake chain. The log has the error."

      - alert: HourglassHandoverLate
        expr: >-
          time() - hourglass_aggregator_handover_due_timestamp_seconds > 7200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Chain {{ $labels.chain }} has lacked the next operator table of set {{ $labels.operator_set }} for {{ $value | humanizeDuration }}."
          description: "New streams cannot act there, and all work stops when its latest table is 10 days old. `hourglass avs check` shows when. Two thirds of that table's stake must run their agents and be on the bus, including operators that have left. If they will not, the owner must reset the chain with `hourglass avs apply`, which takes the timelock's delay."

      - alert: HourglassHandoverFails
        expr: >-
          hourglass_aggregator_handover_failing > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot hand the operator table of set {{ $labels.operator_set }} over to chain {{ $labels.chain }}: {{ $labels.reason }}."
          description: "The log has the details. Check this node's balance and RPC endpoint on that chain, and whether operators are signing."

      - alert: HourglassDestinationVerifierBalanceLow
        expr: >-
          hourglass_aggregator_verifier_funded_handovers < 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The verifier on chain {{ $labels.chain }} can reimburse only {{ $value }} more handovers of set {{ $labels.operator_set }}."
          description: "Send ether to the verifier on that chain, or run `hourglass avs apply --key FILE`. Without ether, aggregators pay for handovers themselves."

      - alert: HourglassBalanceLow
        expr: >-
          hourglass_aggregator_balance_ether < 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The account of {{ $labels.instance }} has {{ $value }} ether left."
          description: "Fund the account. Without ether, the aggregator cannot submit results."

      - alert: HourglassStrangersCapped
        expr: >-
          increase(hourglass_aggregator_transactions_total{outcome=~"strangers_capped"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has reached its daily spending limit for unsponsored (third-party) executions."
          description: "Sponsored executions continue, but paid ones, feed updates and actions of keepers may wait too. For who is affected and what to do, see the manual's page operators/run-an-aggregator#spending-limit-for-third-party-executions."

      - alert: HourglassDeliveryGivenUp
        expr: >-
          increase(hourglass_aggregator_deliveries_given_up_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} abandoned the delivery of a result to a consumer contract."
          description: "`hourglass status EXECUTION` shows the contract's error. Retry with `hourglass workflow deliver`."

      - alert: HourglassOtherChainWaits
        expr: >-
          hourglass_aggregator_remote_delivery_wait_seconds > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Results have been waiting {{ $value | humanizeDuration }} for delivery to chain {{ $labels.chain }}."
          description: "`hourglass status EXECUTION` shows the cause. Check the destination chain's RPC endpoint, its operator table, the aggregator's balance on that chain, and whether operators are signing."

      - alert: HourglassFeedStands
        expr: >-
          hourglass_aggregator_feeds{state=~"failing"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Updates of {{ $value }} stream feeds on chain {{ $labels.chain }} are failing."
          description: "`hourglass status EXECUTION` shows the cause. Check the feed's revert error, its gas limit, and the aggregator's balance on that chain."

      - alert: HourglassResultUncovered
        expr: >-
          hourglass_aggregator_results_uncovered > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds back {{ $value }} results or timeouts, because their gas is not covered."
          description: "The log names each execution with the reason `balance_spent`. `hourglass why EXECUTION` says whether its payer must add funds, or gas costs more than the fee vault reimburses."

      - alert: HourglassDeliveryUnpaid
        expr: >-
          hourglass_aggregator_deliveries_unpaid > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} holds back {{ $value }} deliveries, because nobody would reimburse their gas."
          description: "The log names each execution with the reason `delivery_unpaid`. `hourglass why EXECUTION` says what the workflow's creator must add."

      - alert: HourglassDeliverySubsidized
        expr: >-
          increase(hourglass_aggregator_deliveries_subsidized_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} pays for deliveries of a creator that has not moved to the new fee vault."
          description: "Expensive deliveries stop 14 days after the change of vault. The log line `a delivery was not reimbursed` names the creator, who must run `hourglass fees deposit` and `fees allow`."

      - alert: HourglassFeedUnpaid
        expr: >-
          hourglass_aggregator_feeds_unpaid > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The gas deposit of {{ $labels.creator }} does not pay for the updates of {{ $value }} feeds on chain {{ $labels.chain }}."
          description: "`hourglass why EXECUTION` says whether the deposit is empty, its daily limit is reached, gas costs more than its cap, or it does not list this relayer. Only the creator can change that."

      - alert: HourglassGasDepositLow
        expr: >-
          hourglass_aggregator_gas_deposit_dry_timestamp_seconds - time() < 259200 or hourglass_aggregator_gas_deposit_limit_ratio < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The gas deposit of {{ $labels.creator }} on chain {{ $labels.chain }} is low."
          description: "It runs out within three days, or one day at its daily limit would empty it. The creator can add ether with `hourglass gas deposit`. On a destination chain, add `--chain`."

      - alert: HourglassFeedReserveLow
        expr: >-
          hourglass_aggregator_feed_reserves_low > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The gas deposit of {{ $labels.creator }} could not pay for a halt of {{ $value }} feeds on chain {{ $labels.chain }} during a gas spike."
          description: "After a crash, readers could get the old price. `hourglass gas show` lists the reserves, and the creator sets one with `hourglass gas cover FEED --reserve ETHER`. On a destination chain, both need `--chain`."

      - alert: HourglassHaltUnaffordable
        expr: >-
          hourglass_aggregator_feed_halts_unaffordable > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not advance the gas of a feed's halt on chain {{ $labels.chain }} during a gas spike."
          description: "A halt at 500 gwei ties up 0.3 ether until it is reimbursed. Check the account's balance on that chain, `budget_ether_per_day`, `strangers_ether_per_day` and `max_fee_gwei`."

      - alert: HourglassFeedHalted
        expr: >-
          hourglass_aggregator_feeds{state=~"halted"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} stream feeds on chain {{ $labels.chain }} are halted by a value beyond their bounds."
          description: "Reads revert until the bounds allow the price. `hourglass status EXECUTION` names the feed. If the price is false, the guardian must run `hourglass guardian stop` before the bounds have widened."

      - alert: HourglassFeedValueUncertified
        expr: >-
          hourglass_aggregator_feed_suspect_values{verdict=~"uncertified"} > 0
        labels: {severity: critical}
        annotations:
          summary: "Transaction {{ $labels.transaction }} gave feed {{ $labels.feed }} on chain {{ $labels.chain }} the value {{ $labels.price }}, which its stream did not certify."
          description: "A quorum may have forged it. Tell the guardian at once, and have the arbiter run `hourglass evidence signers {{ $labels.transaction }} --chain {{ $labels.chain }} --feed {{ $labels.feed }} --value={{ $labels.raw_price }}`."

      - alert: HourglassFeedValueUnverified
        expr: >-
          hourglass_aggregator_feed_suspect_values{verdict=~"unverified"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Transaction {{ $labels.transaction }} gave feed {{ $labels.feed }} on chain {{ $labels.chain }} the value {{ $labels.price }}, which this node cannot verify."
          description: "The node may have missed its tick. If no other aggregator saw it and the price looks false, tell the guardian, and have the arbiter run `hourglass evidence signers {{ $labels.transaction }} --chain {{ $labels.chain }} --feed {{ $labels.feed }} --value={{ $labels.raw_price }}`."

      - alert: HourglassFeedAuditIncomplete
        expr: >-
          hourglass_aggregator_feed_audit_gaps > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A forged feed value on chain {{ $labels.chain }} could go unnoticed. The cause is `{{ $labels.cause }}`."
          description: "For `endpoint` or `discovery`, use an RPC endpoint that serves `eth_getLogs` without an address. For `overload`, the log names the contracts whose updates were not checked."

      - alert: HourglassScheduleStands
        expr: >-
          hourglass_aggregator_schedules_due{state=~"failing"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} schedules cannot start an execution that is due. Cause: {{ $labels.reason }}."
          description: "`hourglass schedule list` shows the schedules, and `hourglass schedule show` prints the remedy."

      - alert: HourglassEventAbandoned
        expr: >-
          increase(hourglass_aggregator_schedule_events_abandoned_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gave up an event that still has work to do."
          description: "No aggregator starts the event again. The log line `an event starts no execution` has the schedule and the block. Tell the workflow's creator, whose `hourglass status` shows what has become of the event, and the commands to retry or dismiss it. For a timer, the log line is `a timer's owed call is lost`."

      - alert: HourglassScheduleRunsDry
        expr: >-
          hourglass_aggregator_schedule_dry_timestamp_seconds - time() < 259200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The deposit of schedule {{ $labels.schedule }} runs out in {{ $value | humanizeDuration }}."
          description: "Without funds, a schedule or renewal account cannot start executions. Its owner, {{ $labels.owner }}, can add ether with `hourglass fees deposit`, or with `hourglass schedule deposit` if it has its own deposit."

      - alert: HourglassFeesOverdue
        expr: >-
          hourglass_aggregator_fees_overdue_seconds > 21600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.call }} from the fee vault has been due for {{ $value | humanizeDuration }}."
          description: "Operators stay unpaid, or a payer's ether stays locked. The log of {{ $labels.instance }} has the cause, in lines of the kind `payouts` or `lock refunds`. Check the account's balance and spending limits."

      - alert: HourglassClockWrong
        expr: >-
          hourglass_agent_clock_ahead_seconds > 15 or hourglass_aggregator_clock_ahead_seconds > 15 or hourglass_agent_clock_ahead_seconds < -15 or hourglass_aggregator_clock_ahead_seconds < -15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} ahead of the bus server's."
          description: "Synchronize the node's clock with NTP. If every node reports this alert, fix the bus server's clock instead. With a wrong clock, blocks appear stale and certificates appear expired."

      - alert: HourglassChainLags
        expr: >-
          time() - hourglass_agent_chain_head_timestamp_seconds > 120 and ignoring (check) hourglass_agent_check_passes{check=~"chain"} < 1 or time() - hourglass_aggregator_chain_head_timestamp_seconds > 120 and ignoring (check) hourglass_aggregator_check_passes{check=~"chain"} < 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The head block that {{ $labels.instance }} sees is {{ $value | humanizeDuration }} old."
          description: "The node's RPC endpoint has stalled or is lagging. Switch to another endpoint, or configure several."

      - alert: HourglassEventsLag
        expr: >-
          hourglass_aggregator_chain_head_block - hourglass_aggregator_followed_block - ignoring (name) hourglass_aggregator_setting{name=~"chain.confirmations"} > 20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Event processing on {{ $labels.instance }} is {{ $value }} blocks behind its RPC endpoint, excluding confirmations."
          description: "The node is still catching up, or the RPC endpoint is rejecting its log requests. Check the node's log."

      - alert: HourglassNodeStops
        expr: >-
          hourglass_agent_event_loop_lag_max_seconds > 1 or hourglass_aggregator_event_loop_lag_max_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The event loop of {{ $labels.instance }} repeatedly stalls for up to {{ $value | humanizeDuration }}."
          description: "All of the node's phases are delayed during a stall. Give the machine more CPU, and check for clients that poll the node's pages or metrics continuously."

      - alert: HourglassBusFull
        expr: >-
          increase(hourglass_agent_refusals_total{reason=~"bus_full"}[5m]) > 0 or increase(hourglass_aggregator_refusals_total{reason=~"bus_full"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The message bus is out of storage and rejects messages from {{ $labels.instance }}."
          description: "Free disk space on the NATS server, or raise `max_file_store`. Then restart the server, which stores no messages until it is restarted."

      - alert: HourglassBusLags
        expr: >-
          increase(hourglass_agent_refusals_total{reason=~"bus_.*"}[5m]) > 0 or increase(hourglass_aggregator_refusals_total{reason=~"bus_.*|inbox_full"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is losing messages: {{ $labels.reason }}."
          description: "Lost messages are resent. Look up the reason code in the manual's page reasons for advice."

      - alert: HourglassBusCertificateExpires
        expr: >-
          hourglass_agent_bus_certificate_expiry_timestamp_seconds - time() < 1.8144e+06 or hourglass_aggregator_bus_certificate_expiry_timestamp_seconds - time() < 1.8144e+06
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} reports that a TLS certificate of the bus expires in {{ $value | humanizeDuration }}."
          description: "Nodes cannot connect after the certificate expires. The bus administrator can renew it with `hourglass bus renew`."

      - alert: HourglassOperatorAccused
        expr: >-
          hourglass_agent_accusation_veto_timestamp_seconds > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is accused in operator set {{ $labels.operator_set }}, and can be slashed from {{ $value | humanizeTimestamp }}."
          description: "Run `hourglass evidence slashes {{ $labels.operator_set }} --network agent.yaml` to see the accusation and the vetoer. If it is false, ask the vetoer to veto slash {{ $labels.slash }} before that time. Keep the journal."

      - alert: HourglassOperatorSlashed
        expr: >-
          hourglass_agent_slashed_ratio > 0
        labels: {severity: critical}
        annotations:
          summary: "Operator set {{ $labels.operator_set }} slashed {{ $value | humanizePercentage }} of the stake of {{ $labels.instance }}, in transaction {{ $labels.transaction }}."
          description: "Run `hourglass evidence slashes {{ $labels.operator_set }} --network agent.yaml` to see this slash and any pending ones. If a signing key is stolen or the slash was unjust, run `hourglass avs leave agent.yaml` now."

      - alert: HourglassSlasherPending
        expr: >-
          hourglass_agent_leave_deadline_timestamp_seconds > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.slasher }} will become the slasher of operator set {{ $labels.operator_set }}. Leaving protects the stake only until block {{ $labels.block }}, about {{ $value | humanizeTimestamp }}."
          description: "Run `hourglass evidence slashes {{ $labels.operator_set }} --network agent.yaml` to see the new slasher's powers. Unless you accept them, run `hourglass avs leave agent.yaml` by that time. Leaving later only shortens the exposure."

      - alert: HourglassSlasherChanged
        expr: >-
          hourglass_agent_slasher_changed_block > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.slasher }} has become the slasher of operator set {{ $labels.operator_set }}."
          description: "Run `hourglass evidence slashes {{ $labels.operator_set }} --network agent.yaml` to see its powers. Unless you accept them, run `hourglass avs leave agent.yaml` now. The stake stays slashable for EigenLayer's deallocation delay."

      - alert: HourglassSlashingUnknown
        expr: >-
          hourglass_agent_slashing_unknown > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot read all slashes of operator set {{ $labels.operator_set }}, and may miss an accusation."
          description: "The log line `slashes could not be read` has the cause. The stake chain's endpoint must be current, and serve 30 days of logs. Run `hourglass evidence slashes {{ $labels.operator_set }} --network agent.yaml` to check by hand."

      - alert: HourglassEvidenceFound
        expr: >-
          time() - hourglass_aggregator_evidence_timestamp_seconds < 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has evidence that an operator signed two results for one slot."
          description: "Fetch the evidence with `GET /evidence`. The manual's page developers/slashing-and-rewards explains it."

      - alert: HourglassAggregatorEquivocates
        expr: >-
          time() - hourglass_agent_aggregator_equivocation_timestamp_seconds < 3600
        labels: {severity: critical}
        annotations:
          summary: "Aggregator {{ $labels.aggregator }} keeps signing conflicting proposals for the ticks that it leads."
          description: "Send `equivocating_aggregators` from the agent's `GET /status` to the AVS, which should revoke the aggregator's bus key and remove it from the allowlist."

      - alert: HourglassWouldEquivocate
        expr: >-
          increase(hourglass_agent_refusals_total{reason=~"would_equivocate"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refused to sign a second result for the same slot (double-signing)."
          description: "Slashing protection prevented the signature. Either the handler is not deterministic or someone else has the operator's key. Find out which before the agent signs again."
