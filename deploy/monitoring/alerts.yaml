# Alerts for agents and aggregators. `promtool test rules alerts_test.yaml` shows when each fires.
# Written by docs/generate.py from hourglass/monitoring/alerts/rules.py: change that, then run `make docs`.
groups:
  - name: hourglass
    rules:
      - alert: HourglassNodeDown
        expr: >-
          up{job=~"hourglass-.*"} < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer."
          description: "Check that its process runs, and read the end of its log."

      - alert: HourglassNodeNotReady
        expr: >-
          hourglass_agent_check_passes < 1 or hourglass_aggregator_check_passes < 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not ready: its check `{{ $labels.check }}` fails."
          description: "`hourglass health URL` says why, and what to do."

      - alert: HourglassOperatorNotCounted
        expr: >-
          hourglass_agent_operator_set_counts < 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not count in operator set {{ $labels.operator_set }}."
          description: "The set's newest table lacks the operator, or has another key. `hourglass doctor` shows the difference from the registration. After a new registration, wait for the next table."

      - alert: HourglassThresholdAtRisk
        expr: >-
          hourglass_aggregator_participating_stake_ratio < 0.05 + hourglass_aggregator_threshold_ratio and hourglass_aggregator_participating_stake_ratio < 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The stake that signs in operator set {{ $labels.operator_set }} is barely enough."
          description: "{{ $value | humanizePercentage }} of the set's stake signs. If more operators fail, phases time out: find out which ones are silent."

      - alert: HourglassPhaseAtRisk
        expr: >-
          hourglass_aggregator_phases_at_risk > 0
        for: 10s
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} open phases may miss their threshold."
          description: "`hourglass status` shows who has not signed, and why."

      - alert: HourglassOperatorSilent
        expr: >-
          hourglass_aggregator_operator_participation_ratio < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Operator {{ $labels.operator }} signs hardly any phase."
          description: "Its agent is down, cut off or refuses: `hourglass status` shows the reason."

      - alert: HourglassOperatorFloods
        expr: >-
          increase(hourglass_aggregator_operator_ignored_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Operator {{ $labels.operator }} sends so much that {{ $labels.instance }} ignores it for a while."
          description: "The other operators' answers go on. Have this one look for a loop or a stolen key. docs/operators/secure-the-bus.md#flood-protection says how to keep it off the bus."

      - alert: HourglassTableGoingStale
        expr: >-
          hourglass_aggregator_table_stale_timestamp_seconds - time() < 21600 and ignoring (operator_set, outcome) increase(hourglass_aggregator_phases_total[1h]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The operator table of set {{ $labels.operator_set }} goes stale in {{ $value | humanizeDuration }}."
          description: "After that no phase of this set can start. Ask for a new stake table on this chain."

      - alert: HourglassBalanceLow
        expr: >-
          hourglass_aggregator_balance_ether < 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The account of {{ $labels.instance }} has {{ $value }} ether left."
          description: "Send ether to it: without, the aggregator cannot submit results."

      - alert: HourglassStrangersCapped
        expr: >-
          increase(hourglass_aggregator_transactions_total{outcome=~"strangers_capped"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} pays for no more free executions of strangers today."
          description: "Everybody else's go on. docs/operators/run-an-aggregator.md#spending-limit-for-third-party-executions says whom this affects, and what to do."

      - alert: HourglassDeliveryGivenUp
        expr: >-
          increase(hourglass_aggregator_deliveries_given_up_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gave up the delivery of a result to a consumer contract."
          description: "`hourglass status EXECUTION` shows the contract's error. `hourglass workflow deliver` tries again."

      - alert: HourglassOtherChainWaits
        expr: >-
          hourglass_aggregator_remote_delivery_wait_seconds > 900
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Results have been waiting for {{ $value | humanizeDuration }} to take effect on chain {{ $labels.chain }}."
          description: "`hourglass status EXECUTION` shows why: the chain's endpoint, its stake table, the account's ether there, or operators that do not sign."

      - alert: HourglassFeedStands
        expr: >-
          hourglass_aggregator_feeds{state=~"failing"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} feeds on chain {{ $labels.chain }} do not get their streams' values."
          description: "`hourglass status EXECUTION` shows why: the feed's error, its gas limit, or the account's ether there."

      - alert: HourglassScheduleStands
        expr: >-
          hourglass_aggregator_schedules_due{state=~"failing"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} schedules cannot start an execution that is due."
          description: "Most often a deposit is used up. `hourglass schedule list` shows which, and `hourglass schedule show` why."

      - alert: HourglassScheduleRunsDry
        expr: >-
          hourglass_aggregator_schedule_dry_timestamp_seconds - time() < 259200
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The deposit of schedule {{ $labels.schedule }} lasts only {{ $value | humanizeDuration }}."
          description: "After that it starts nothing. Its owner, {{ $labels.owner }}, can add ether with `hourglass schedule deposit`."

      - alert: HourglassClockWrong
        expr: >-
          hourglass_agent_clock_ahead_seconds > 15 or hourglass_aggregator_clock_ahead_seconds > 15 or hourglass_agent_clock_ahead_seconds < -15 or hourglass_aggregator_clock_ahead_seconds < -15
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} ahead of the bus server's."
          description: "Set it, and use NTP. If every node says so, set the bus server's. A wrong clock makes blocks look old and certificates expired."

      - alert: HourglassChainLags
        expr: >-
          time() - hourglass_agent_chain_head_timestamp_seconds > 120 and ignoring (check) hourglass_agent_check_passes{check=~"chain"} < 1 or time() - hourglass_aggregator_chain_head_timestamp_seconds > 120 and ignoring (check) hourglass_aggregator_check_passes{check=~"chain"} < 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The newest block that {{ $labels.instance }} sees is {{ $value | humanizeDuration }} old."
          description: "Its endpoint has stopped or lags: use another one, or several."

      - alert: HourglassEventsLag
        expr: >-
          hourglass_aggregator_chain_head_block - hourglass_aggregator_followed_block - ignoring (name) hourglass_aggregator_setting{name=~"chain.confirmations"} > 20
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} blocks behind its endpoint, confirmations not counted."
          description: "It is still reading old blocks, or the endpoint refuses its requests for events: see its log."

      - alert: HourglassNodeStops
        expr: >-
          hourglass_agent_event_loop_lag_max_seconds > 1 or hourglass_aggregator_event_loop_lag_max_seconds > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} stops again and again, for up to {{ $value | humanizeDuration }}."
          description: "All its phases wait meanwhile. Give its machine more CPU, and look for programs that request its pages or metrics without a pause."

      - alert: HourglassBusFull
        expr: >-
          increase(hourglass_agent_refusals_total{reason=~"bus_full"}[5m]) > 0 or increase(hourglass_aggregator_refusals_total{reason=~"bus_full"}[5m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The bus stores nothing that {{ $labels.instance }} sends."
          description: "Make room on the server's disk, or raise `max_file_store`. Then restart the server: until then it stores nothing."

      - alert: HourglassBusLags
        expr: >-
          increase(hourglass_agent_refusals_total{reason=~"bus_.*"}[5m]) > 0 or increase(hourglass_aggregator_refusals_total{reason=~"bus_.*|inbox_full"}[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} loses messages: {{ $labels.reason }}."
          description: "They are sent again. docs/reasons.md says what to do about this reason."

      - alert: HourglassBusCertificateExpires
        expr: >-
          hourglass_agent_bus_certificate_expiry_timestamp_seconds - time() < 1.8144e+06 or hourglass_aggregator_bus_certificate_expiry_timestamp_seconds - time() < 1.8144e+06
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A certificate of the bus expires in {{ $value | humanizeDuration }}, as {{ $labels.instance }} sees it."
          description: "After that no node can connect. Whoever runs the bus renews it with `hourglass bus renew`."

      - alert: HourglassEvidenceFound
        expr: >-
          time() - hourglass_aggregator_evidence_timestamp_seconds < 3600
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has evidence that an operator signed two results for one slot."
          description: "`GET /evidence` returns it. docs/developers/slashing-and-rewards.md says what you can do with it."

      - alert: HourglassWouldEquivocate
        expr: >-
          increase(hourglass_agent_refusals_total{reason=~"would_equivocate"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} was asked to sign a second result for one slot, and refused."
          description: "Nothing is lost, but its handler is not deterministic, or somebody else has its key. Find out which before it signs again."
