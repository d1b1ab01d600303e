"""Performs handlers' HTTP requests under the operator's policy, and inserts the operator's secrets.

Create one `Gateway` for each workflow author, using an `EgressConfig`. Then create one `Egress` for each release, using
the release's manifest.
"""
