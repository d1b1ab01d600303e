"""Performs handlers' HTTP requests under the operator's policy, and inserts the operator's secrets.

Create one `Gateway` per author from an `EgressConfig`, and one `Egress` per release from its manifest.
"""
