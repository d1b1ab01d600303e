"""Protobuf messages of the Cerberus API, generated from protos/cerberus."""
