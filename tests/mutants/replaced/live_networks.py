"""Bugs that the tests on live networks used to catch."""

# ruff: noqa: E501 - these are lines of other files, unchanged

from mutants.mutant import Mutant

MISSING_NODES = "tests/simulation/test_missing_nodes.py"
ABSENT_OPERATOR = f"{MISSING_NODES}::test_a_phase_completes_without_a_minority_and_times_out_without_a_quorum"
CONTINUITY = "tests/simulation/test_stream_continuity.py"
TICK_TTLS = "tests/simulation/test_distant_streams.py::test_nodes_give_all_but_the_first_tick_messages_of_a_stream_a_ttl"

MUTANTS: tuple[Mutant, ...] = (
    Mutant(
        "live: the bus client omits a message's TTL",
        "a stream's ticks displace other executions from the bus",
        "hourglass/bus/nats.py",
        "            headers[TTL_HEADER] = str(ttl_s)\n",
        "            pass\n",
        test="tests/integration/bus/test_tick_retention.py::test_ticks_do_not_displace_another_execution",
    ),
    Mutant(
        "live: agents publish ticks without a TTL",
        "a stream's responses exceed its share of the bus",
        "agent/node_io.py",
        "bus.publish(subject, data, traceparent, ttl_s)",
        "bus.publish(subject, data, traceparent)",
        test=TICK_TTLS,
    ),
    Mutant(
        "live: aggregators publish ticks without a TTL",
        "a stream's proposals exceed its share of the bus",
        "aggregator/session_driver.py",
        "partial(publish, ttl_s=ttl_s)",
        "partial(publish)",
        test=TICK_TTLS,
    ),
    Mutant(
        "live: why ignores a stream's health",
        "a stall has no cause once its ticks have expired from the bus",
        "hourglass/records/sources.py",
        "return verdict if health is None else add_stream_health(verdict, health)",
        "return verdict",
        test="tests/simulation/test_why_after_expiry.py::test_a_stall_is_explained_after_the_last_proposals_have_expired",
    ),
    Mutant(
        "live: the tick clock advances only with blocks",
        "a monitor misses ticks between slow blocks",
        "hourglass/workflow/streams/tick_clock.py",
        "    return clock if lower_bound <= clock <= newest + LEAD_S else lower_bound\n",
        "    return newest\n",
        test=f"{CONTINUITY}::test_a_monitor_certifies_every_tick_from_the_first_despite_a_reorg_and_a_missed_slot",
    ),
    Mutant(
        "live: a handover leaves the old stream running",
        "two versions of a stream run after an upgrade",
        "hourglass/operations/releases/handover.py",
        "                await _cancel(payer, old.execution_id)\n",
        "",
        test=f"{CONTINUITY}::test_a_reader_gets_every_second_once_through_an_upgrade_and_a_rollback",
    ),
    Mutant(
        "live: a certificate waits for every operator",
        "one absent operator stops a phase",
        "aggregator/attempt/certifier.py",
        "    return not missing or responses.timers.has_signature_grace_expired(\n",
        "    return not missing or False and responses.timers.has_signature_grace_expired(\n",
        test=ABSENT_OPERATOR,
    ),
    Mutant(
        "live: no aggregator times out an expired phase",
        "an execution without a quorum never ends",
        "aggregator/work/timeouts.py",
        "        await (self.send(call) if session is None else session.send(call))\n",
        "",
        test=ABSENT_OPERATOR,
    ),
    Mutant(
        "live: an expired task names no silent operator",
        "the aggregator's log does not show who failed to respond",
        "aggregator/attempt/session.py",
        "(RecordProblem(None, Reason.TASK_EXPIRED), *silent)",
        "(RecordProblem(None, Reason.TASK_EXPIRED),)",
        test="tests/unit/aggregator/test_task_session.py::test_an_expired_task_is_reported_with_who_was_silent_and_nothing_is_sent",
    ),
    Mutant(
        "live: a restarted aggregator ignores phases that are already open",
        "a phase that was open at a crash never completes",
        "aggregator/work/phases.py",
        "        self.source.add_backfilled(earlier)\n",
        "",
        test=f"{MISSING_NODES}::test_an_aggregator_that_crashes_mid_phase_completes_the_phase_after_its_restart",
    ),
    Mutant(
        "live: nodes do not recreate the streams of a wiped bus",
        "no phase completes after the bus has lost its store",
        "hourglass/bus/nats_connection.py",
        "                        await self.try_recreate_streams()\n",
        "                        pass\n",
        test="tests/integration/bus/test_secured_bus.py::test_operators_wait_for_a_wiped_bus_until_an_aggregator_has_made_it_again",
    ),
    Mutant(
        "live: a tick's certificate has the wrong reference timestamp",
        "the on-chain verifier rejects every tick",
        "tests/support/chain/tick_certificates.py",
        "        reference_timestamp=table.reference_timestamp,\n",
        "        reference_timestamp=table.reference_timestamp + 1,\n",
        test="tests/unit/certificate/test_ticks.py::test_the_on_chain_verifiers_rules_accept_a_ticks_certificate",
    ),
    Mutant(
        "live: a backup updates a feed without waiting for its turn",
        "two aggregators send each update, and one pays for a revert",
        "aggregator/extensions/delivery/jobs/stream_feeds.py",
        "        return self.turns.turn_starts_at(tracked.progress, tracked.leading.execution_id, tracked.key[1])\n",
        "        return 0.0\n",
        test="tests/unit/aggregator/extensions/delivery/test_stream_feed_work.py::test_the_second_steps_in_after_a_turn_also_if_the_price_wavers",
    ),
)
