"""Copy the package's version into the hand-written files that repeat it."""

import re
from pathlib import Path

from hourglass import __version__

ROOT = Path(__file__).parents[2]


def helm_chart() -> str:
    """Return `Chart.yaml` with the package's version as both the chart version and the default image tag."""
    text = (ROOT / "deploy" / "helm" / "hourglass" / "Chart.yaml").read_text("utf-8")
    return re.sub(r"^(version|appVersion): .*$", rf"\1: {__version__}", text, flags=re.MULTILINE)


def kubernetes_guide() -> str:
    """Return the Kubernetes guide with the package's version as the tag of its example images."""
    text = (ROOT / "docs" / "operators" / "kubernetes.md").read_text("utf-8")
    return re.sub(r"(hourglass-(?:agent|aggregator)):\d\S*", rf"\1:{__version__}", text)
