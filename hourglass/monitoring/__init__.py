"""Health checks, status API, metrics, traces and alerts, shared by agents and aggregators.

`status_server.py` serves them over HTTP, `readiness.py` checks a node's dependencies, and `probe.py` is the container
health check. This package does not import any node: each node supplies its own checks, status and metrics.
"""
