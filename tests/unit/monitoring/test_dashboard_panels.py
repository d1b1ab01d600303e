"""The values and legends that the dashboard's panels show, as promtool evaluates their queries."""

import json
import re
import subprocess
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest
import yaml
from support.system_tools import PROMTOOL, require

DASHBOARD = json.loads((Path(__file__).parents[3] / "deploy/monitoring/dashboard.json").read_text("utf-8"))
PANELS = {panel["title"]: panel for panel in DASHBOARD["panels"] if "targets" in panel}
STATS = [title for title, panel in PANELS.items() if panel["type"] == "stat"]
ONE, TWO = (f'job="hourglass-agents", instance="operator-{number}"' for number in (1, 2))
LEADER, BACKUP = (f'job="hourglass-aggregators", instance="aggregator-{number}"' for number in (1, 2))
ALICE, BOB = "0x" + "a" * 40, "0x" + "b" * 40
ORACLE = "0x" + "c" * 64

Check = Callable[[Mapping[str, float | str], Mapping[str, Mapping[str, float]]], None]


def legend_query(target: Mapping[str, str]) -> str:
    """Return the target's query, with Grafana's rendering of the legend as its only label."""
    query = target["expr"].replace("$instance", ".*").replace("$__rate_interval", "2m")
    labels = re.findall(r"{{(\w+)}}", target["legendFormat"])
    legend = target["legendFormat"]
    for number, label in enumerate(labels, start=1):
        legend = legend.replace(f"{{{{{label}}}}}", f"${{{number}}}")
    joined = f'label_join({query}, "legend", {", ".join(map(json.dumps, ("|", *labels)))})'
    pattern = "[|]".join("(.*)" for _ in labels)
    return f'sum by (legend) (label_replace({joined}, "legend", "{legend}", "legend", "{pattern}"))'


@pytest.fixture
def check(tmp_path: Path) -> Check:
    """Assert that, given these series, each named panel shows exactly these values by legend."""

    def run(series: Mapping[str, float | str], shown: Mapping[str, Mapping[str, float]]) -> None:
        test = {
            "interval": "1m",
            "input_series": [
                {"series": name, "values": value if isinstance(value, str) else f"{value}x5"}
                for name, value in series.items()
            ],
            "promql_expr_test": [
                {
                    "expr": " or ".join(map(legend_query, PANELS[title]["targets"])),
                    "eval_time": "5m",
                    "exp_samples": [
                        {"labels": f'{{legend="{legend}"}}' if legend else "{}", "value": value}
                        for legend, value in values.items()
                    ],
                }
                for title, values in shown.items()
            ],
        }
        (file := tmp_path / "panels.yaml").write_text(yaml.safe_dump({"tests": [test]}))
        command = (*require(PROMTOOL), "test", "rules", file)
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    return run


@pytest.mark.processes
def test_no_figure_looks_healthy_when_every_node_is_down(check: Check) -> None:
    series: dict[str, float | str] = {f"up{{{node}}}": "1 1 1 0 0 0" for node in (ONE, LEADER)}
    series[f'hourglass_agent_check_passes{{{ONE}, check="bus"}}'] = "1 1 1 stale"
    series[f"hourglass_aggregator_build_info{{{LEADER}}}"] = "1 1 1 stale"
    shown = {"Nodes down": {"": 2}, "Nodes ready": {"": 0}, "Nodes": {"operator-1": 0, "aggregator-1": 0}}
    check(series, {title: {} for title in STATS} | shown)


@pytest.mark.processes
def test_no_figure_is_shown_when_prometheus_knows_no_node(check: Check) -> None:
    other = 'job="database", instance="db"'
    series = {f"up{{{other}}}": 1, f"process_resident_memory_bytes{{{other}}}": 1}
    check(series, {title: {} for title in PANELS})


@pytest.mark.parametrize("title", STATS)
def test_figure_without_data_is_neither_green_nor_an_old_value(title: str) -> None:
    (target,), (mapping,) = PANELS[title]["targets"], PANELS[title]["fieldConfig"]["defaults"]["mappings"]
    assert target["instant"]
    assert mapping["options"]["match"] == "null"
    assert mapping["options"]["result"]["color"] in ("red", "text")


@pytest.mark.processes
def test_nodes_are_shown_as_ready_not_ready_or_down(check: Check) -> None:
    series = {f"up{{{node}}}": int(node != BACKUP) for node in (ONE, TWO, LEADER, BACKUP)}
    for node, name in ((node, name) for node in (ONE, TWO) for name in ("bus", "chain")):
        series[f'hourglass_agent_check_passes{{{node}, check="{name}"}}'] = int((node, name) != (TWO, "bus"))
    series[f'hourglass_aggregator_check_passes{{{LEADER}, check="bus"}}'] = 1
    states = {"operator-1": 2, "operator-2": 1, "aggregator-1": 2, "aggregator-2": 0}
    counts = {"Nodes down": 1, "Nodes ready": 2, "Failing health checks": 1}
    check(series, {"Nodes": states} | {title: {"": count} for title, count in counts.items()})


@pytest.mark.processes
def test_healthy_nodes_show_zero_problems(check: Check) -> None:
    series = {f"up{{{ONE}}}": 1, f'hourglass_agent_check_passes{{{ONE}, check="bus"}}': 1}
    series |= {f"hourglass_agent_build_info{{{ONE}}}": 1, f"hourglass_aggregator_build_info{{{LEADER}}}": 1}
    zero = "Nodes down", "Failing health checks", "Silent operators", "Releases that cannot run"
    check(series, {title: {"": 0} for title in (*zero, "Releases awaiting review")})


@pytest.mark.processes
def test_releases_and_sandboxes_are_shown_by_project(check: Check) -> None:
    workers = f'{{{ONE}, creator="{ALICE}", process="workers"}}'
    series: dict[str, float | str] = {
        f'hourglass_agent_creator_info{{{ONE}, creator="{ALICE}", name="oracle"}}': 1,
        f'hourglass_agent_creator_info{{{TWO}, creator="{ALICE}", name="oracle"}}': 1,
        f'hourglass_agent_releases{{{ONE}, creator="{ALICE}", state="ready"}}': 3,
        f'hourglass_agent_releases{{{TWO}, creator="{ALICE}", state="missing_secret"}}': 2,
        f'hourglass_agent_releases{{{TWO}, creator="{BOB}", state="waiting_for_approval"}}': 1,
        f'hourglass_agent_release_processes{{{ONE}, creator="{ALICE}"}}': 1,
        f"hourglass_agent_sandbox_memory_bytes{workers}": 256,
        f"hourglass_agent_sandbox_memory_limit_bytes{workers}": 1_024,
        f"hourglass_agent_sandbox_cpu_seconds_total{workers}": "0+60x5",
        f"hourglass_agent_sandbox_cpu_limit_cores{workers}": 2,
        f"hourglass_agent_sandbox_threads{workers}": 7,
    }
    shown: dict[str, dict[str, float]] = {
        "Releases awaiting review": {"": 1},
        "Releases that cannot run": {"": 2},
        "Releases, by state": {
            "operator-1: oracle ready": 3,
            "operator-2: oracle missing_secret": 2,
            "operator-2: 0xbbbbbbbb waiting_for_approval": 1,
        },
        "Running releases": {"operator-1: oracle": 1},
        "Sandbox threads": {"operator-1: oracle": 7},
        "Sandbox memory": {"operator-1: oracle workers": 256},
        "Sandbox memory, share of the limit": {"operator-1: oracle workers": 0.25},
        "Sandbox CPU, share of the limit": {"operator-1: oracle workers": 0.5},
    }
    check(series, shown)


@pytest.mark.processes
def test_legends_have_names_or_else_short_ids(check: Check) -> None:
    series: dict[str, float] = {
        f'hourglass_agent_stream_info{{{ONE}, workflow="{ORACLE}", name="price"}}': 1,
        f'hourglass_agent_streams_missing_ticks{{{ONE}, workflow="{ORACLE}"}}': 1,
    }
    for node in (LEADER, BACKUP):
        for metric, labels, value in (
            ("operator_info", f'operator="{ALICE}", name="Alice"', 1),
            ("operator_participation_ratio", f'operator="{ALICE}"', 1),
            ("operator_participation_ratio", f'operator="{BOB}"', 0.5),
            ("operator_absent_streams", f'operator="{ALICE}"', 2),
            ("workflow_info", f'workflow="{ORACLE}", name="oracle"', 1),
            ("stream_problems", f'workflow="{ORACLE}", problem="stream_stalled"', 1),
            ("stream_problems", 'workflow="other", problem="stream_stalled"', 9),
            ("stream_problems", f'workflow="{ORACLE}", problem="key_stale"', 4),
            ("threshold_ratio", f'operator_set="{BOB}/1"', 0.75),
        ):
            series[f"hourglass_aggregator_{metric}{{{node}, {labels}}}"] = value
    shown: dict[str, dict[str, float]] = {
        "Participation": {"Alice": 1, "0xbbbbbbbb": 0.5},
        "Absent operators": {"Alice": 2},
        "Stalled streams": {"oracle: stream_stalled": 1, "other: stream_stalled": 9},
        "Stale keys": {"oracle": 4},
        "Streams of agents": {"operator-1 misses ticks of price": 1},
        "Signing stake and quorum threshold": {"set 1 of 0xbbbbbbbb needs": 0.75},
    }
    check(series, shown)


def test_no_legend_shows_a_full_address_or_hash() -> None:
    legends = " ".join(target["legendFormat"] for panel in PANELS.values() for target in panel["targets"])
    assert not re.search(r"{{(operator|operator_set|workflow|creator|digest)}}", legends)
