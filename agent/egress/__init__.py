"""Performs handlers' HTTP requests under the operator's policy, and inserts the operator's secrets.

Each workflow author has one `Gateway`, which an agent runs in the author's host process (`agent.host`). Each release
has one `Egress`, which is created from the release's manifest.
"""
