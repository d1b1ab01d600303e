apiVersion: v2
name: hourglass
description: An operator's agent, its signer, or an AVS's aggregators, for Hourglass Workflow
type: application
# `make docs` copies both versions from hourglass/__init__.py.
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0"
