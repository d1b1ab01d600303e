"""Regenerates the documentation pages and deployment files that are derived from the code.

`make docs` runs this script, and a test checks that the committed files are up to date.
"""

import sys
from pathlib import Path

from generators import (
    alerts,
    asyncapi,
    chart,
    configuration,
    errors,
    functions,
    messages,
    metrics,
    participation,
    phases,
    python_api,
    reasons,
    reducers,
    servers,
    status,
    triggers,
    version,
)

from hourglass.cli.common.settings_models import SettingsKind

DOCS = Path(__file__).parent

PAGES = {
    "reasons.md": reasons.page,
    "reference/phases.md": phases.page,
    "reference/reducers.md": reducers.page,
    "reference/triggers.md": triggers.page,
    "reference/errors.md": errors.page,
    "reference/contracts.md": functions.page,
    "reference/participation.md": participation.page,
    "reference/metrics.md": metrics.page,
    "reference/configuration.md": configuration.settings,
    "reference/commands.md": configuration.commands,
    "reference/python.md": python_api.page,
    "reference/messages.md": messages.page,
    "reference/asyncapi.yaml": asyncapi.description,
    "../hourglass/chain/error_notices.json": errors.notices_by_selector,
    "../deploy/monitoring/alerts.yaml": alerts.page,
    "../deploy/helm/hourglass/values.schema.json": chart.schema,
    "../deploy/helm/hourglass/Chart.yaml": version.helm_chart,
    "operators/kubernetes.md": version.kubernetes_guide,
    **{f"reference/schemas/{kind.value}.json": configuration.schema(kind) for kind in SettingsKind},
    **{f"reference/schemas/{node}-status.json": status.schema(node) for node in status.RESPONSE_TYPES},
    **{f"../deploy/nats/{name}": write for name, write in servers.pages().items()},
}

if __name__ == "__main__":
    for name, write in PAGES.items():
        path = DOCS / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(write(), "utf-8")
    sys.stdout.write(f"{len(PAGES)} pages written\n")
