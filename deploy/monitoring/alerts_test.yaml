# promtool test rules alerts_test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 30s

tests:
  - name: an agent that is cut off from the bus is reported with the check that fails, and one that is well is not
    interval: 30s
    input_series:
      - series: hourglass_agent_check_passes{instance="agent-1", check="bus"}
        values: "1x4 0x20"
      - series: hourglass_agent_check_passes{instance="agent-2", check="bus"}
        values: "1x24"
    alert_rule_test:
      - {eval_time: 3m, alertname: HourglassNodeNotReady, exp_alerts: []}
      - eval_time: 6m
        alertname: HourglassNodeNotReady
        exp_alerts:
          - exp_labels: {severity: critical, instance: agent-1, check: bus}
            exp_annotations:
              summary: "agent-1 is not ready: its check `bus` fails."
              description: "Run `hourglass health URL` to see the cause and how to fix it."

  - name: an operator counts in one of its sets and not in the other; an agent that signs nothing is not ready
    interval: 1m
    input_series:
      - series: hourglass_agent_operator_set_counts{instance="agent-1", operator_set="0x01/1"}
        values: "1x20"
      - series: hourglass_agent_operator_set_counts{instance="agent-1", operator_set="0x02/1"}
        values: "0x20"
      - series: hourglass_agent_check_passes{instance="agent-1", check="operator sets"}
        values: "1x20"
      - series: hourglass_agent_check_passes{instance="agent-2", check="phases"}
        values: "0x20"
    alert_rule_test:
      - {eval_time: 5m, alertname: HourglassOperatorNotCounted, exp_alerts: []}
      - eval_time: 15m
        alertname: HourglassOperatorNotCounted
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1, operator_set: 0x02/1}
            exp_annotations:
              summary: "The signatures of agent-1 do not count in operator set 0x02/1."
              description: "The latest operator table does not include the operator, or lists a different key. `hourglass doctor` compares the table with the registration. A new registration counts from the next table, which takes minutes if the AVS keeps its own tables."
      - eval_time: 15m
        alertname: HourglassNodeNotReady
        exp_alerts:
          - exp_labels: {severity: critical, instance: agent-2, check: phases}
            exp_annotations:
              summary: "agent-2 is not ready: its check `phases` fails."
              description: "Run `hourglass health URL` to see the cause and how to fix it."

  - name: releases that await review or cannot run
    interval: 1m
    input_series:
      - series: hourglass_agent_releases{instance="agent-1", creator="0x01", state="waiting_for_delay"}
        values: "2x20"
      - series: hourglass_agent_release_awaits_review{instance="agent-1", creator="0x01", project="prices", digest="0xaa", state="waiting_for_delay"}
        values: "1x20"
      - series: hourglass_agent_release_awaits_review{instance="agent-1", creator="0x01", project="vault", digest="0xbb", state="waiting_for_delay"}
        values: "1x20"
      - series: hourglass_agent_releases{instance="agent-1", creator="0x01", state="ready"}
        values: "3x20"
      - series: hourglass_agent_releases{instance="agent-1", creator="0x02", state="missing_secret"}
        values: "1x20"
    alert_rule_test:
      - eval_time: 2m
        alertname: HourglassReleaseWaits
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1, creator: "0x01", project: prices, digest: "0xaa", state: waiting_for_delay}
            exp_annotations:
              summary: "Release 0xaa (project prices of 0x01) awaits review on agent-1."
              description: "Run `hourglass agent review 0xaa` to see its diff and new permissions, with `--url` from another machine. Then approve or reject it. With a delay, a release that you do not reject is accepted."
          - exp_labels: {severity: warning, instance: agent-1, creator: "0x01", project: vault, digest: "0xbb", state: waiting_for_delay}
            exp_annotations:
              summary: "Release 0xbb (project vault of 0x01) awaits review on agent-1."
              description: "Run `hourglass agent review 0xbb` to see its diff and new permissions, with `--url` from another machine. Then approve or reject it. With a delay, a release that you do not reject is accepted."
      - {eval_time: 2m, alertname: HourglassReleaseFails, exp_alerts: []}
      - eval_time: 10m
        alertname: HourglassReleaseFails
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1, creator: "0x02", state: missing_secret}
            exp_annotations:
              summary: "1 accepted releases of 0x02 cannot run on agent-1."
              description: "`hourglass doctor` shows the cause, such as a missing secret or wheel. If only the creator can fix a release, reject it to end this alert."

  - name: changed settings that an agent cannot apply
    interval: 1m
    input_series:
      - series: hourglass_agent_settings_unapplied{instance="agent-1"}
        values: "0x2 1x20"
    alert_rule_test:
      - {eval_time: 1m, alertname: HourglassSettingsNotApplied, exp_alerts: []}
      - eval_time: 5m
        alertname: HourglassSettingsNotApplied
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1}
            exp_annotations:
              summary: "agent-1 cannot apply its changed settings file."
              description: "New decisions on releases may not be in force, and a restart may fail. The agent's log has the cause."

  - name: stake that signs is close to the threshold before it is missed
    interval: 1m
    input_series:
      - series: hourglass_aggregator_participating_stake_ratio{instance="a", operator_set="0x01/1"}
        values: "0.95x5 0.7x20"
      - series: hourglass_aggregator_threshold_ratio{instance="a", operator_set="0x01/1"}
        values: "0.6667x25"
      - series: hourglass_aggregator_participating_stake_ratio{instance="a", operator_set="everybody/2"}
        values: "1x25"
      - series: hourglass_aggregator_threshold_ratio{instance="a", operator_set="everybody/2"}
        values: "1x25"
    alert_rule_test:
      - {eval_time: 5m, alertname: HourglassThresholdAtRisk, exp_alerts: []}
      - eval_time: 15m
        alertname: HourglassThresholdAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, operator_set: 0x01/1}
            exp_annotations:
              summary: "The participating stake in operator set 0x01/1 is close to or below the threshold."
              description: "70% of the operator set's stake is signing. If more operators fail, phases will time out. Find out which operators are not responding."

  - name: strangers have cost as much as they may
    interval: 1m
    input_series:
      - series: hourglass_aggregator_transactions_total{instance="a", call="submit_phase_result", outcome="strangers_capped"}
        values: "0x5 1+1x10"
      - series: hourglass_aggregator_transactions_total{instance="b", call="submit_phase_result", outcome="mined"}
        values: "1+1x20"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassStrangersCapped, exp_alerts: []}
      - eval_time: 10m
        alertname: HourglassStrangersCapped
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, call: submit_phase_result, outcome: strangers_capped}
            exp_annotations:
              summary: "a has reached its daily spending limit for unsponsored (third-party) executions."
              description: "Sponsored executions continue, but paid ones, feed updates and actions of keepers may wait too. For who is affected and what to do, see the manual's page operators/run-an-aggregator#spending-limit-for-third-party-executions."

  - name: one operator of two is silent, a phase has no quorum, an account runs dry
    interval: 1m
    input_series:
      - series: hourglass_aggregator_operator_participation_ratio{instance="a", operator="0xaa"}
        values: "1x20"
      - series: hourglass_aggregator_operator_participation_ratio{instance="a", operator="0xbb"}
        values: "0x20"
      - series: hourglass_aggregator_operator_ignored_total{instance="a", operator="0xaa"}
        values: "0x20"
      - series: hourglass_aggregator_operator_ignored_total{instance="a", operator="0xbb"}
        values: "0x12 1x8"
      - series: hourglass_aggregator_phases_at_risk{instance="a"}
        values: "0x5 2x15"
      - series: hourglass_aggregator_balance_ether{instance="a"}
        values: "1x5 0.01x15"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassOperatorSilent, exp_alerts: []}
      - {eval_time: 4m, alertname: HourglassOperatorFloods, exp_alerts: []}
      - {eval_time: 4m, alertname: HourglassPhaseAtRisk, exp_alerts: []}
      - {eval_time: 4m, alertname: HourglassBalanceLow, exp_alerts: []}
      - eval_time: 15m
        alertname: HourglassOperatorSilent
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, operator: "0xbb"}
            exp_annotations:
              summary: "Operator 0xbb signs fewer than 10% of phases."
              description: "The operator's agent is down, disconnected or refusing to sign. `hourglass status` shows the reason."
      - eval_time: 15m
        alertname: HourglassOperatorFloods
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, operator: "0xbb"}
            exp_annotations:
              summary: "a is temporarily ignoring operator 0xbb, which sends too many messages."
              description: "Responses of other operators are still processed. Ask the operator to check for a send loop or a stolen key. To block the operator from the bus, see the manual's page operators/secure-the-bus#flood-protection."
      - eval_time: 15m
        alertname: HourglassPhaseAtRisk
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "2 open phases may miss their threshold."
              description: "Run `hourglass status` to see which operators have not signed, and why."
      - eval_time: 15m
        alertname: HourglassBalanceLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "The account of a has 0.01 ether left."
              description: "Fund the account. Without ether, the aggregator cannot submit results."

  - name: a node found evidence, and an hour later it is no news any more
    interval: 1m
    input_series:
      - series: hourglass_aggregator_evidence_timestamp_seconds{instance="a"}
        values: "0x70"
    alert_rule_test:
      - eval_time: 59m
        alertname: HourglassEvidenceFound
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "a has evidence that an operator signed two results for one slot."
              description: "Fetch the evidence with `GET /evidence`. The manual's page developers/slashing-and-rewards explains it."
      - {eval_time: 61m, alertname: HourglassEvidenceFound, exp_alerts: []}

  - name: an agent names an equivocating aggregator until an hour after its last conflict
    interval: 1m
    input_series:
      - series: hourglass_agent_aggregator_equivocation_timestamp_seconds{instance="a", aggregator="0x01"}
        values: "0x70"
    alert_rule_test:
      - eval_time: 59m
        alertname: HourglassAggregatorEquivocates
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, aggregator: "0x01"}
            exp_annotations:
              summary: "Aggregator 0x01 keeps signing conflicting proposals for the ticks that it leads."
              description: "Send `equivocating_aggregators` from the agent's `GET /status` to the AVS, which should revoke the aggregator's bus key and remove it from the allowlist."
      - {eval_time: 61m, alertname: HourglassAggregatorEquivocates, exp_alerts: []}

  - name: a delivery was given up, and an hour later it is no news any more
    interval: 1m
    input_series:
      - series: hourglass_aggregator_deliveries_given_up_total{instance="a"}
        values: "0x10 1x90"
    alert_rule_test:
      - {eval_time: 9m, alertname: HourglassDeliveryGivenUp, exp_alerts: []}
      - eval_time: 15m
        alertname: HourglassDeliveryGivenUp
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a abandoned the delivery of a result to a consumer contract."
              description: "`hourglass status EXECUTION` shows the contract's error. Retry with `hourglass workflow deliver`."
      - {eval_time: 80m, alertname: HourglassDeliveryGivenUp, exp_alerts: []}

  - name: another chain gets no results for a while
    interval: 1m
    input_series:
      - series: hourglass_aggregator_remote_delivery_wait_seconds{instance="a", chain="8453"}
        values: "0+60x20 0x10"
    alert_rule_test:
      - {eval_time: 16m, alertname: HourglassOtherChainWaits, exp_alerts: []}
      - eval_time: 18m
        alertname: HourglassOtherChainWaits
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453"}
            exp_annotations:
              summary: "Results have been waiting 18m 0s for delivery to chain 8453."
              description: "`hourglass status EXECUTION` shows the cause. Check the destination chain's RPC endpoint, its operator table, the aggregator's balance on that chain, and whether operators are signing."
      - {eval_time: 25m, alertname: HourglassOtherChainWaits, exp_alerts: []}

  - name: a feed refuses its stream's values for a while
    interval: 1m
    input_series:
      - series: hourglass_aggregator_feeds{instance="a", chain="8453", state="failing"}
        values: "0x4 1x10 0x10"
    alert_rule_test:
      - {eval_time: 8m, alertname: HourglassFeedStands, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassFeedStands
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453", state: failing}
            exp_annotations:
              summary: "Updates of 1 stream feeds on chain 8453 are failing."
              description: "`hourglass status EXECUTION` shows the cause. Check the feed's revert error, its gas limit, and the aggregator's balance on that chain."
      - {eval_time: 20m, alertname: HourglassFeedStands, exp_alerts: []}

  - name: a result waits for its payer's top-up
    interval: 1m
    input_series:
      - series: hourglass_aggregator_results_uncovered{instance="a"}
        values: "0x4 2x10 0x10"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassResultUncovered, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassResultUncovered
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a holds back 2 results or timeouts, because their gas is not covered."
              description: "The log names each execution with the reason `balance_spent`. `hourglass why EXECUTION` says whether its payer must add funds, or gas costs more than the fee vault reimburses."
      - {eval_time: 25m, alertname: HourglassResultUncovered, exp_alerts: []}

  - name: a delivery waits for its creator's top-up
    interval: 1m
    input_series:
      - series: hourglass_aggregator_deliveries_unpaid{instance="a"}
        values: "0x4 2x10 0x10"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassDeliveryUnpaid, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassDeliveryUnpaid
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a holds back 2 deliveries, because nobody would reimburse their gas."
              description: "The log names each execution with the reason `delivery_unpaid`. `hourglass why EXECUTION` says what the workflow's creator must add."
      - {eval_time: 25m, alertname: HourglassDeliveryUnpaid, exp_alerts: []}

  - name: a creator's funds are still in the earlier vault
    interval: 1m
    input_series:
      - series: hourglass_aggregator_deliveries_subsidized_total{instance="a"}
        values: "0x4 1x90"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassDeliverySubsidized, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassDeliverySubsidized
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a pays for deliveries of a creator that has not moved to the new fee vault."
              description: "Expensive deliveries stop 14 days after the change of vault. The log line `a delivery was not reimbursed` names the creator, who must run `hourglass fees deposit` and `fees allow`."
      - {eval_time: 80m, alertname: HourglassDeliverySubsidized, exp_alerts: []}

  - name: a gas deposit stops paying for a feed
    interval: 1m
    input_series:
      - series: hourglass_aggregator_feeds_unpaid{instance="a", chain="8453", creator="0xc0"}
        values: "0x4 1x10 0x10"
    alert_rule_test:
      - {eval_time: 6m, alertname: HourglassFeedUnpaid, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassFeedUnpaid
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453", creator: "0xc0"}
            exp_annotations:
              summary: "The gas deposit of 0xc0 does not pay for the updates of 1 feeds on chain 8453."
              description: "`hourglass why EXECUTION` says whether the deposit is empty, its daily limit is reached, gas costs more than its cap, or it does not list this relayer. Only the creator can change that."
      - {eval_time: 25m, alertname: HourglassFeedUnpaid, exp_alerts: []}

  - name: neither the reserve nor the aggregator could pay for a halt
    interval: 1m
    input_series:
      - series: hourglass_aggregator_feed_reserves_low{instance="a", chain="1", creator="0xc0"}
        values: "0x4 1x10 0x10"
      - series: hourglass_aggregator_feed_halts_unaffordable{instance="a", chain="1"}
        values: "0x4 1x10 0x10"
    alert_rule_test:
      - {eval_time: 7m, alertname: HourglassFeedReserveLow, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassFeedReserveLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "1", creator: "0xc0"}
            exp_annotations:
              summary: "The gas deposit of 0xc0 could not pay for a halt of 1 feeds on chain 1 during a gas spike."
              description: "After a crash, readers could get the old price. `hourglass gas show` lists the reserves, and the creator sets one with `hourglass gas cover FEED --reserve ETHER`. On a destination chain, both need `--chain`."
      - eval_time: 12m
        alertname: HourglassHaltUnaffordable
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "1"}
            exp_annotations:
              summary: "a could not advance the gas of a feed's halt on chain 1 during a gas spike."
              description: "A halt at 500 gwei ties up 0.3 ether until it is reimbursed. Check the account's balance on that chain, `budget_ether_per_day`, `strangers_ether_per_day` and `max_fee_gwei`."
      - {eval_time: 25m, alertname: HourglassHaltUnaffordable, exp_alerts: []}

  - name: a gas deposit runs low and is topped up
    interval: 1m
    input_series:
      - series: hourglass_aggregator_gas_deposit_limit_ratio{instance="a", chain="8453", creator="0xc0"}
        values: "2x4 0.9x10 4x10"
    alert_rule_test:
      - {eval_time: 7m, alertname: HourglassGasDepositLow, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassGasDepositLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453", creator: "0xc0"}
            exp_annotations:
              summary: "The gas deposit of 0xc0 on chain 8453 is low."
              description: "It runs out within three days, or one day at its daily limit would empty it. The creator can add ether with `hourglass gas deposit`. On a destination chain, add `--chain`."
      - {eval_time: 25m, alertname: HourglassGasDepositLow, exp_alerts: []}

  - name: a gas deposit above its daily limit runs out within three days
    interval: 1m
    input_series:
      - series: hourglass_aggregator_gas_deposit_limit_ratio{instance="a", chain="8453", creator="0xc0"}
        values: "2x25"
      - series: hourglass_aggregator_gas_deposit_dry_timestamp_seconds{instance="a", chain="8453", creator="0xc0"}
        values: "900000x4 200000x10 900000x10"
    alert_rule_test:
      - {eval_time: 7m, alertname: HourglassGasDepositLow, exp_alerts: []}
      - eval_time: 12m
        alertname: HourglassGasDepositLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453", creator: "0xc0"}
            exp_annotations:
              summary: "The gas deposit of 0xc0 on chain 8453 is low."
              description: "It runs out within three days, or one day at its daily limit would empty it. The creator can add ether with `hourglass gas deposit`. On a destination chain, add `--chain`."
      - {eval_time: 25m, alertname: HourglassGasDepositLow, exp_alerts: []}

  - name: an event is given up
    interval: 1m
    input_series:
      - series: hourglass_aggregator_schedule_events_abandoned_total{instance="a"}
        values: "0x4 1x25"
    alert_rule_test:
      - {eval_time: 3m, alertname: HourglassEventAbandoned, exp_alerts: []}
      - eval_time: 7m
        alertname: HourglassEventAbandoned
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a gave up an event that still has work to do."
              description: "No aggregator starts the event again. The log line `an event starts no execution` has the schedule and the block. Tell the workflow's creator, whose `hourglass status` shows what has become of the event, and the commands to retry or dismiss it. For a timer, the log line is `a timer's owed call is lost`."
      - {eval_time: 25m, alertname: HourglassEventAbandoned, exp_alerts: []}

  - name: a value beyond its bounds halts a feed
    interval: 1m
    input_series:
      - series: hourglass_aggregator_feeds{instance="a", chain="8453", state="halted"}
        values: "0x4 1x10 0x10"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassFeedHalted, exp_alerts: []}
      - eval_time: 7m
        alertname: HourglassFeedHalted
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453", state: halted}
            exp_annotations:
              summary: "1 stream feeds on chain 8453 are halted by a value beyond their bounds."
              description: "Reads revert until the bounds allow the price. `hourglass status EXECUTION` names the feed. If the price is false, the guardian must run `hourglass guardian stop` before the bounds have widened."
      - {eval_time: 20m, alertname: HourglassFeedHalted, exp_alerts: []}

  - name: a feed has values that the aggregator did not see certified
    interval: 1m
    input_series:
      - series: hourglass_aggregator_feed_suspect_values{instance="a", verdict="uncertified", chain="8453", feed="0xFE", transaction="0x7a", price="54.5", raw_price="5450"}
        values: "0x3 1x10"
      - series: hourglass_aggregator_feed_suspect_values{instance="a", verdict="unverified", chain="8453", feed="0xFE", transaction="0x7a", price="54.5", raw_price="5450"}
        values: "1x14"
      - series: hourglass_aggregator_feed_audit_gaps{instance="a", chain="8453", cause="discovery"}
        values: "1x14"
    alert_rule_test:
      - {eval_time: 3m, alertname: HourglassFeedValueUncertified, exp_alerts: []}
      - eval_time: 5m
        alertname: HourglassFeedValueUncertified
        exp_alerts:
          - exp_labels: {severity: critical, verdict: uncertified, instance: a, chain: "8453", feed: "0xFE", transaction: "0x7a", price: "54.5", raw_price: "5450"}
            exp_annotations:
              summary: "Transaction 0x7a gave feed 0xFE on chain 8453 the value 54.5, which its stream did not certify."
              description: "A quorum may have forged it. Tell the guardian at once, and have the arbiter run `hourglass evidence signers 0x7a --chain 8453 --feed 0xFE --value=5450`."
      - {eval_time: 0m, alertname: HourglassFeedValueUnverified, exp_alerts: []}
      - eval_time: 3m
        alertname: HourglassFeedValueUnverified
        exp_alerts:
          - exp_labels: {severity: warning, verdict: unverified, instance: a, chain: "8453", feed: "0xFE", transaction: "0x7a", price: "54.5", raw_price: "5450"}
            exp_annotations:
              summary: "Transaction 0x7a gave feed 0xFE on chain 8453 the value 54.5, which this node cannot verify."
              description: "The node may have missed its tick. If no other aggregator saw it and the price looks false, tell the guardian, and have the arbiter run `hourglass evidence signers 0x7a --chain 8453 --feed 0xFE --value=5450`."
      - {eval_time: 9m, alertname: HourglassFeedAuditIncomplete, exp_alerts: []}
      - eval_time: 11m
        alertname: HourglassFeedAuditIncomplete
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, chain: "8453", cause: discovery}
            exp_annotations:
              summary: "A forged feed value on chain 8453 could go unnoticed. The cause is `discovery`."
              description: "For `endpoint` or `discovery`, use an RPC endpoint that serves `eth_getLogs` without an address. For `overload`, the log names the contracts whose updates were not checked."

  - name: a schedule cannot start what is due, until its owner has paid
    interval: 1m
    input_series:
      - series: hourglass_aggregator_schedules_due{instance="a", state="failing", reason="daily_limit"}
        values: "0x5 2x10 0x10"
      - series: hourglass_aggregator_schedules_due{instance="a", state="waiting"}
        values: "7x25"
    alert_rule_test:
      - {eval_time: 5m, alertname: HourglassScheduleStands, exp_alerts: []}
      - eval_time: 10m
        alertname: HourglassScheduleStands
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, state: failing, reason: daily_limit}
            exp_annotations:
              summary: "2 schedules cannot start an execution that is due. Cause: daily_limit."
              description: "`hourglass schedule list` shows the schedules, and `hourglass schedule show` prints the remedy."
      - {eval_time: 20m, alertname: HourglassScheduleStands, exp_alerts: []}

  - name: a schedule's deposit lasts for two days, until its owner adds to it; another one's lasts for a month
    interval: 1m
    input_series:
      - series: hourglass_aggregator_schedule_dry_timestamp_seconds{instance="a", schedule="0x01", owner="0x02"}
        values: "173400x15 2592000x15"
      - series: hourglass_aggregator_schedule_dry_timestamp_seconds{instance="a", schedule="0x03", owner="0x02"}
        values: "2592000x30"
    alert_rule_test:
      - eval_time: 10m
        alertname: HourglassScheduleRunsDry
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, schedule: "0x01", owner: "0x02"}
            exp_annotations:
              summary: "The deposit of schedule 0x01 runs out in 2d 0h 0m 0s."
              description: "Without funds, a schedule or renewal account cannot start executions. Its owner, 0x02, can add ether with `hourglass fees deposit`, or with `hourglass schedule deposit` if it has its own deposit."
      - {eval_time: 25m, alertname: HourglassScheduleRunsDry, exp_alerts: []}

  - name: a payout is a day overdue until it is sent, and a refund only an hour
    interval: 1m
    input_series:
      - series: hourglass_aggregator_fees_overdue_seconds{instance="a", call="payout"}
        values: "86400x15 0x15"
      - series: hourglass_aggregator_fees_overdue_seconds{instance="a", call="refund"}
        values: "3600x30"
    alert_rule_test:
      - eval_time: 10m
        alertname: HourglassFeesOverdue
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, call: payout}
            exp_annotations:
              summary: "A payout from the fee vault has been due for 1d 0h 0m 0s."
              description: "Operators stay unpaid, or a payer's ether stays locked. The log of a has the cause, in lines of the kind `payouts` or `lock refunds`. Check the account's balance and spending limits."
      - {eval_time: 25m, alertname: HourglassFeesOverdue, exp_alerts: []}

  - name: the bus's certificate expires in two weeks, until somebody renews it
    interval: 1m
    input_series:
      - series: hourglass_agent_bus_certificate_expiry_timestamp_seconds{instance="agent-1"}
        values: "1210200x15 31536000x15"
      - series: hourglass_aggregator_bus_certificate_expiry_timestamp_seconds{instance="a"}
        values: "31536000x30"
    alert_rule_test:
      - eval_time: 10m
        alertname: HourglassBusCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1}
            exp_annotations:
              summary: "agent-1 reports that a TLS certificate of the bus expires in 14d 0h 0m 0s."
              description: "Nodes cannot connect after the certificate expires. The bus administrator can renew it with `hourglass bus renew`."
      - {eval_time: 25m, alertname: HourglassBusCertificateExpires, exp_alerts: []}

  - name: a table that goes stale in five hours, an overdue one, a punctual one and a rejected one
    interval: 1m
    input_series:
      - series: hourglass_aggregator_table_stale_timestamp_seconds{instance="a", operator_set="0x01/1"}
        values: "19800x40"
      - series: hourglass_aggregator_table_stale_timestamp_seconds{instance="late", operator_set="0x01/1"}
        values: "73800x40"
      - series: hourglass_aggregator_table_due_timestamp_seconds{instance="late", operator_set="0x01/1"}
        values: "600x40"
      - series: hourglass_aggregator_table_stale_timestamp_seconds{instance="punctual", operator_set="0x01/1"}
        values: "73800x40"
      - series: hourglass_aggregator_table_due_timestamp_seconds{instance="punctual", operator_set="0x01/1"}
        values: "3600x40"
      - series: hourglass_aggregator_table_rejected{instance="b", operator_set="0x01/1", reason="table_stale"}
        values: "1x40"
    alert_rule_test:
      - eval_time: 30m
        alertname: HourglassTableGoingStale
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, operator_set: 0x01/1}
            exp_annotations:
              summary: "The operator table of set 0x01/1 goes stale in 5h 0m 0s."
              description: "A feed then stops, or a phase cannot start. `hourglass health URL` shows which. If the AVS keeps its own tables, anyone can refresh a late one with `hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL` or `hourglass avs apply --key FILE`. A destination chain then needs a handover, or the owner's reset once its table has expired. With EigenLayer's tables, report the delay to EigenLayer. If no table is late, the author must shorten the phase's timeout."
          - exp_labels: {severity: warning, instance: late, operator_set: 0x01/1}
            exp_annotations:
              summary: "The operator table of set 0x01/1 goes stale in 20h 0m 0s."
              description: "A feed then stops, or a phase cannot start. `hourglass health URL` shows which. If the AVS keeps its own tables, anyone can refresh a late one with `hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL` or `hourglass avs apply --key FILE`. A destination chain then needs a handover, or the owner's reset once its table has expired. With EigenLayer's tables, report the delay to EigenLayer. If no table is late, the author must shorten the phase's timeout."
      - eval_time: 30m
        alertname: HourglassTableOverdue
        exp_alerts:
          - exp_labels: {severity: warning, instance: late, operator_set: 0x01/1}
            exp_annotations:
              summary: "The next operator table of set 0x01/1 is 20m 0s overdue."
              description: "If the AVS keeps its own tables, anyone can refresh a late one with `hourglass avs join invitation.yaml --as payer --key FILE --rpc-url URL` or `hourglass avs apply --key FILE`. A destination chain then needs a handover, or the owner's reset once its table has expired. With EigenLayer's tables, report the delay to EigenLayer. `hourglass health URL` shows the chain, what stops first, and when."
      - eval_time: 30m
        alertname: HourglassTableRejected
        exp_alerts:
          - exp_labels: {severity: warning, instance: b, operator_set: 0x01/1, reason: table_stale}
            exp_annotations:
              summary: "A feed or a phase cannot use the latest operator table of set 0x01/1: table_stale."
              description: "`hourglass health URL` shows the workflow and the limit. Work resumes with the next table that meets it."

  - name: a refresh that cannot be sent, and a verifier that runs out of ether
    interval: 1m
    input_series:
      - series: hourglass_aggregator_table_refresh_failing{instance="a", operator_set="0x01/1", reason="spend_capped"}
        values: "1x40"
      - series: hourglass_aggregator_verifier_funded_refreshes{instance="a", verifier="0x02"}
        values: "4x40"
      - series: hourglass_aggregator_verifier_funded_refreshes{instance="a", verifier="0x03"}
        values: "5x40"
    alert_rule_test:
      - eval_time: 14m
        alertname: HourglassRefreshFails
        exp_alerts: []
      - eval_time: 16m
        alertname: HourglassRefreshFails
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, operator_set: 0x01/1, reason: spend_capped}
            exp_annotations:
              summary: "a cannot refresh the operator table of set 0x01/1: spend_capped."
              description: "Work stops when the table expires. Check the aggregator's balance, `chain.max_fee_gwei` and `chain.budget_ether_per_day`, or refresh from another account with `hourglass avs apply --key FILE`, which may also top up the verifier from that account."
      - eval_time: 16m
        alertname: HourglassVerifierBalanceLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, verifier: "0x02"}
            exp_annotations:
              summary: "The verifier 0x02 can reimburse only 4 more refreshes of its operator tables."
              description: "Send ether to the verifier, or run `hourglass avs apply --key FILE`. Without ether, aggregators pay for refreshes themselves, and moved stake counts only from the next regular refresh."

  - name: a false table, a late handover, and a destination chain that cannot be audited
    interval: 1m
    input_series:
      - series: hourglass_aggregator_false_tables{instance="a", chain="10", operator_set="0x01/1", block="7"}
        values: "1x200"
      - series: hourglass_aggregator_handover_failing{instance="a", chain="10", operator_set="0x01/1", reason="table_false"}
        values: "1x200"
      - series: hourglass_aggregator_table_audit_gap_seconds{instance="a", chain="10"}
        values: "0+60x200"
      - series: hourglass_aggregator_handover_due_timestamp_seconds{instance="a", chain="10", operator_set="0x01/1"}
        values: "0x200"
      - series: hourglass_aggregator_verifier_funded_handovers{instance="a", chain="10", operator_set="0x01/1"}
        values: "4x200"
    alert_rule_test:
      - eval_time: 0m
        alertname: HourglassFalseTable
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a", chain: "10", operator_set: "0x01/1", block: "7"}
            exp_annotations:
              summary: "Block 7 of chain 10 stored a false operator table for set 0x01/1."
              description: "Whoever has its keys can forge every result on that chain. The guardian must run `hourglass guardian stop` on every chain at once. Then follow the manual's page reference/operator-tables#after-a-false-handover."
      - eval_time: 0m
        alertname: HourglassQuorumSignedFalseTable
        exp_alerts:
          - exp_labels: {severity: critical, instance: "a", chain: "10", operator_set: "0x01/1", reason: "table_false"}
            exp_annotations:
              summary: "A quorum of set 0x01/1 has signed a false operator table for chain 10."
              description: "This node did not send it, but anyone can. The guardian must run `hourglass guardian stop` on every chain at once, unless this node's own RPC endpoint is wrong."
      - eval_time: 6m
        alertname: HourglassDestinationVerifierBalanceLow
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a", chain: "10", operator_set: "0x01/1"}
            exp_annotations:
              summary: "The verifier on chain 10 can reimburse only 4 more handovers of set 0x01/1."
              description: "Send ether to the verifier on that chain, or run `hourglass avs apply --key FILE`. Without ether, aggregators pay for handovers themselves."
      - eval_time: 10m
        alertname: HourglassTableAuditIncomplete
        exp_alerts: []
      - eval_time: 11m
        alertname: HourglassTableAuditIncomplete
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a", chain: "10"}
            exp_annotations:
              summary: "A false operator table on chain 10 could have gone unnoticed for 11m 0s."
              description: "Check this node's RPC endpoints of that chain and of the stake chain. The log has the error."
      - eval_time: 29m
        alertname: HourglassHandoverFails
        exp_alerts: []
      - eval_time: 31m
        alertname: HourglassHandoverFails
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a", chain: "10", operator_set: "0x01/1", reason: "table_false"}
            exp_annotations:
              summary: "a cannot hand the operator table of set 0x01/1 over to chain 10: table_false."
              description: "The log has the details. Check this node's balance and RPC endpoint on that chain, and whether operators are signing."
      - eval_time: 120m
        alertname: HourglassHandoverLate
        exp_alerts: []
      - eval_time: 130m
        alertname: HourglassHandoverLate
        exp_alerts:
          - exp_labels: {severity: warning, instance: "a", chain: "10", operator_set: "0x01/1"}
            exp_annotations:
              summary: "Chain 10 has lacked the next operator table of set 0x01/1 for 2h 10m 0s."
              description: "New streams cannot act there, and all work stops when its latest table is 10 days old. `hourglass avs check` shows when. Two thirds of that table's stake must run their agents and be on the bus, including operators that have left. If they will not, the owner must reset the chain with `hourglass avs apply`, which takes the timelock's delay."

  - name: a chain that stands still, events that are not followed, a bus that takes nothing, a second signature refused
    interval: 1m
    input_series:
      - series: hourglass_agent_chain_head_timestamp_seconds{instance="agent-1"}
        values: "0+60x5 300x15"
      - series: hourglass_agent_check_passes{instance="agent-1", check="chain"}
        values: "1x5 0x15"
      - series: hourglass_agent_chain_head_timestamp_seconds{instance="on-a-local-chain"}
        values: "0x20"
      - series: hourglass_agent_check_passes{instance="on-a-local-chain", check="chain"}
        values: "1x20"
      - series: hourglass_aggregator_chain_head_block{instance="a"}
        values: "100+5x20"
      - series: hourglass_aggregator_followed_block{instance="a"}
        values: "100x20"
      - series: hourglass_aggregator_setting{instance="a", name="chain.confirmations"}
        values: "3x20"
      - series: hourglass_aggregator_setting{instance="a", name="chain.quorum"}
        values: "1x20"
      - series: hourglass_agent_refusals_total{instance="agent-1", reason="bus_full"}
        values: "0+3x20"
      - series: hourglass_agent_clock_ahead_seconds{instance="agent-1"}
        values: "0x5 600x15"
      - series: hourglass_agent_refusals_total{instance="agent-1", reason="would_equivocate"}
        values: "0x10 1x10"
      - series: up{job="hourglass-agents", instance="agent-3"}
        values: "1x5 0x15"
    alert_rule_test:
      - {eval_time: 5m, alertname: HourglassChainLags, exp_alerts: []}
      - {eval_time: 4m, alertname: HourglassNodeDown, exp_alerts: []}
      - {eval_time: 9m, alertname: HourglassWouldEquivocate, exp_alerts: []}
      - eval_time: 15m
        alertname: HourglassChainLags
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1}
            exp_annotations:
              summary: "The head block that agent-1 sees is 10m 0s old."
              description: "The node's RPC endpoint has stalled or is lagging. Switch to another endpoint, or configure several."
      - eval_time: 15m
        alertname: HourglassEventsLag
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "Event processing on a is 72 blocks behind its RPC endpoint, excluding confirmations."
              description: "The node is still catching up, or the RPC endpoint is rejecting its log requests. Check the node's log."
      - eval_time: 15m
        alertname: HourglassClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1}
            exp_annotations:
              summary: "The clock of agent-1 is 10m 0s ahead of the bus server's."
              description: "Synchronize the node's clock with NTP. If every node reports this alert, fix the bus server's clock instead. With a wrong clock, blocks appear stale and certificates appear expired."
      - eval_time: 1m
        alertname: HourglassBusFull
        exp_alerts:
          - exp_labels: {severity: critical, instance: agent-1, reason: bus_full}
            exp_annotations:
              summary: "The message bus is out of storage and rejects messages from agent-1."
              description: "Free disk space on the NATS server, or raise `max_file_store`. Then restart the server, which stores no messages until it is restarted."
      - eval_time: 15m
        alertname: HourglassBusLags
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1, reason: bus_full}
            exp_annotations:
              summary: "agent-1 is losing messages: bus_full."
              description: "Lost messages are resent. Look up the reason code in the manual's page reasons for advice."
      - eval_time: 15m
        alertname: HourglassWouldEquivocate
        exp_alerts:
          - exp_labels: {severity: critical, instance: agent-1, reason: would_equivocate}
            exp_annotations:
              summary: "agent-1 refused to sign a second result for the same slot (double-signing)."
              description: "Slashing protection prevented the signature. Either the handler is not deterministic or someone else has the operator's key. Find out which before the agent signs again."
      - eval_time: 15m
        alertname: HourglassNodeDown
        exp_alerts:
          - exp_labels: {severity: critical, job: hourglass-agents, instance: agent-3}
            exp_annotations:
              summary: "agent-3 is not responding."
              description: "Check that the node's process is running, and read the end of its log."

  - name: a node that its machine or a visitor stops again and again is reported, and one that was stopped once is not
    interval: 1m
    input_series:
      - series: hourglass_aggregator_event_loop_lag_max_seconds{instance="a"}
        values: "1.5x20"
      - series: hourglass_agent_event_loop_lag_max_seconds{instance="agent-1"}
        values: "0.01x5 4x1 0.01x12"
    alert_rule_test:
      - {eval_time: 4m, alertname: HourglassNodeStops, exp_alerts: []}
      - eval_time: 15m
        alertname: HourglassNodeStops
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "The event loop of a repeatedly stalls for up to 1.5s."
              description: "All of the node's phases are delayed during a stall. Give the machine more CPU, and check for clients that poll the node's pages or metrics continuously."

  - name: a stream's problems are reported by workflow and operator, and not before they appear
    interval: 30s
    input_series:
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x01", problem="stream_stalled"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x02", problem="stream_not_started"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x03", problem="key_stale"}
        values: "0x1 3x4"
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x18", problem="no_values"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x05", problem="stream_table_rejected"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x07", problem="stream_disarmed"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_stream_problems{instance="aggregator-1", workflow="0x06", problem="alarm_not_cleared"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_operator_absent_streams{instance="aggregator-1", operator="0x04"}
        values: "0x1 2x4"
      - series: hourglass_agent_streams_missing_ticks{instance="agent-1", workflow="0x01"}
        values: "0x1 1x4"
      - series: hourglass_aggregator_overloaded{instance="aggregator-1", limit="operators"}
        values: "0x1 1x4"
    alert_rule_test:
      - {eval_time: 30s, alertname: HourglassWorkShed, exp_alerts: []}
      - eval_time: 150s
        alertname: HourglassWorkShed
        exp_alerts:
          - exp_labels: {severity: warning, instance: aggregator-1, limit: operators}
            exp_annotations:
              summary: "aggregator-1 sheds or delays work. The limit is the operators."
              description: "Give the limiting nodes more CPU, or reduce the load. `hourglass health URL` names the slowest operators."
      - {eval_time: 30s, alertname: HourglassAgentMissesTicks, exp_alerts: []}
      - eval_time: 90s
        alertname: HourglassAgentMissesTicks
        exp_alerts:
          - exp_labels: {severity: warning, instance: agent-1, workflow: "0x01"}
            exp_annotations:
              summary: "agent-1 is missing the ticks of a stream of workflow 0x01."
              description: "`hourglass health URL` shows the execution and the reason, and the agent's log the handler's error."
      - {eval_time: 30s, alertname: HourglassStreamStalled, exp_alerts: []}
      - eval_time: 90s
        alertname: HourglassStreamStalled
        exp_alerts:
          - exp_labels: {severity: critical, instance: aggregator-1, workflow: "0x01", problem: stream_stalled}
            exp_annotations:
              summary: "A stream of workflow 0x01 has stopped producing values."
              description: "`hourglass health URL` shows the execution, and `hourglass why EXECUTION` the missing operators."
      - eval_time: 90s
        alertname: HourglassStreamNotStarted
        exp_alerts:
          - exp_labels: {severity: warning, instance: aggregator-1, workflow: "0x02", problem: stream_not_started}
            exp_annotations:
              summary: "A stream of workflow 0x02 has had no value since aggregator-1 opened it."
              description: "If your AVS serves this workflow, treat it as stalled. `hourglass health URL` shows the execution."
      - eval_time: 90s
        alertname: HourglassStreamTableRejected
        exp_alerts:
          - exp_labels: {severity: critical, instance: aggregator-1, workflow: "0x05", problem: stream_table_rejected}
            exp_annotations:
              summary: "A chain rejects the proofs of a stream of workflow 0x05."
              description: "`hourglass health URL` shows the execution and the chain. The log says why no replacement starts."
      - eval_time: 90s
        alertname: HourglassStreamDisarmed
        exp_alerts:
          - exp_labels: {severity: critical, instance: aggregator-1, workflow: "0x07", problem: stream_disarmed}
            exp_annotations:
              summary: "A stream of workflow 0x07 is watching, but its action would fail."
              description: "`hourglass health URL` shows why. Start the agents that it names, or else restart with a trusted version."
      - eval_time: 90s
        alertname: HourglassAlarmNotCleared
        exp_alerts:
          - exp_labels: {severity: warning, instance: aggregator-1, workflow: "0x06", problem: alarm_not_cleared}
            exp_annotations:
              summary: "An alarm of workflow 0x06 persists, so its action is backing off."
              description: "`hourglass health URL` shows the execution. Check the previous execution's delivery with `hourglass status`."
      - eval_time: 90s
        alertname: HourglassStreamIdle
        exp_alerts:
          - exp_labels: {severity: warning, instance: aggregator-1, workflow: "0x18", problem: no_values}
            exp_annotations:
              summary: "A keyed stream of workflow 0x18 has no values, because its handler returns no keys."
              description: "Unless its markets are closed, check its sources. `hourglass health URL` shows the execution."
      - eval_time: 90s
        alertname: HourglassStreamKeyStale
        exp_alerts:
          - exp_labels: {severity: warning, instance: aggregator-1, workflow: "0x03", problem: key_stale}
            exp_annotations:
              summary: "The streams of workflow 0x03 lack 3 of their keys."
              description: "`hourglass health URL` shows the execution, and `hourglass why EXECUTION` the keys and the cause."
      - eval_time: 90s
        alertname: HourglassStreamOperatorAbsent
        exp_alerts:
          - exp_labels: {severity: warning, instance: aggregator-1, operator: "0x04"}
            exp_annotations:
              summary: "Operator 0x04 is absent from 2 of its streams."
              description: "Ask the operator to check its agent and data sources. `hourglass health URL` shows the reason."

  - name: an operator's stake is at risk
    interval: 1m
    input_series:
      - series: 'hourglass_agent_accusation_veto_timestamp_seconds{instance="agent-1", operator_set="0x0a/1", slasher="0x05", slash="0x06"}'
        values: 1800000000x20
      - series: 'hourglass_agent_slashed_ratio{instance="agent-1", operator_set="0x0a/1", transaction="0x07"}'
        values: 0.25x20
      - series: 'hourglass_agent_leave_deadline_timestamp_seconds{instance="agent-1", operator_set="0x0a/1", slasher="0x08", block="24000000"}'
        values: 1800302400x20
      - series: 'hourglass_agent_slasher_changed_block{instance="agent-1", operator_set="0x0a/1", slasher="0x05"}'
        values: 23950000x20
      - series: 'hourglass_agent_slashing_unknown{instance="agent-1", operator_set="0x0a/1"}'
        values: 1x20
    alert_rule_test:
      - eval_time: 1m
        alertname: HourglassOperatorAccused
        exp_alerts:
          - exp_labels: {severity: critical, instance: "agent-1", operator_set: "0x0a/1", slasher: "0x05", slash: "0x06"}
            exp_annotations:
              summary: "agent-1 is accused in operator set 0x0a/1, and can be slashed from 2027-01-15 08:00:00 +0000 UTC."
              description: "Run `hourglass evidence slashes 0x0a/1 --network agent.yaml` to see the accusation and the vetoer. If it is false, ask the vetoer to veto slash 0x06 before that time. Keep the journal."
      - eval_time: 1m
        alertname: HourglassOperatorSlashed
        exp_alerts:
          - exp_labels: {severity: critical, instance: "agent-1", operator_set: "0x0a/1", transaction: "0x07"}
            exp_annotations:
              summary: "Operator set 0x0a/1 slashed 25% of the stake of agent-1, in transaction 0x07."
              description: "Run `hourglass evidence slashes 0x0a/1 --network agent.yaml` to see this slash and any pending ones. If a signing key is stolen or the slash was unjust, run `hourglass avs leave agent.yaml` now."
      - eval_time: 1m
        alertname: HourglassSlasherPending
        exp_alerts:
          - exp_labels: {severity: critical, instance: "agent-1", operator_set: "0x0a/1", slasher: "0x08", block: "24000000"}
            exp_annotations:
              summary: "0x08 will become the slasher of operator set 0x0a/1. Leaving protects the stake only until block 24000000, about 2027-01-18 20:00:00 +0000 UTC."
              description: "Run `hourglass evidence slashes 0x0a/1 --network agent.yaml` to see the new slasher's powers. Unless you accept them, run `hourglass avs leave agent.yaml` by that time. Leaving later only shortens the exposure."
      - eval_time: 1m
        alertname: HourglassSlasherChanged
        exp_alerts:
          - exp_labels: {severity: warning, instance: "agent-1", operator_set: "0x0a/1", slasher: "0x05"}
            exp_annotations:
              summary: "0x05 has become the slasher of operator set 0x0a/1."
              description: "Run `hourglass evidence slashes 0x0a/1 --network agent.yaml` to see its powers. Unless you accept them, run `hourglass avs leave agent.yaml` now. The stake stays slashable for EigenLayer's deallocation delay."
      - eval_time: 14m
        alertname: HourglassSlashingUnknown
        exp_alerts: []
      - eval_time: 16m
        alertname: HourglassSlashingUnknown
        exp_alerts:
          - exp_labels: {severity: critical, instance: "agent-1", operator_set: "0x0a/1"}
            exp_annotations:
              summary: "agent-1 cannot read all slashes of operator set 0x0a/1, and may miss an accusation."
              description: "The log line `slashes could not be read` has the cause. The stake chain's endpoint must be current, and serve 30 days of logs. Run `hourglass evidence slashes 0x0a/1 --network agent.yaml` to check by hand."
