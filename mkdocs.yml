site_name: Hourglass Workflow
site_description: Multi-phase workflows for EigenLayer AVSs, with every result certified by a quorum of stake
strict: true

exclude_docs: |
  *.py
  __pycache__/

validation:
  omitted_files: warn
  absolute_links: warn
  unrecognized_links: warn
  anchors: warn

theme:
  name: material
  # Use system fonts, so that the site loads nothing from other hosts.
  font: false
  features:
    - content.code.copy
    - navigation.footer
    - navigation.sections
    - navigation.tabs
    - search.highlight
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: material/weather-night, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: material/weather-sunny, name: Switch to light mode }

extra_css:
  - assets/manual.css

extra_javascript:
  # `make site` copies this file from node_modules. Without it, the theme loads Mermaid from a CDN.
  - assets/mermaid.js

hooks:
  - docs/mkdocs_hooks.py

plugins:
  - search

markdown_extensions:
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences:
      custom_fences:
        - name: mermaid
          class: mermaid
          format: !!python/name:pymdownx.superfences.fence_code_format
  - toc:
      permalink: true
      # Generate the same anchors as GitHub, so that links work in both places.
      slugify: !!python/object/apply:pymdownx.slugs.slugify { kwds: { case: lower } }

nav:
  - Introduction:
      - index.md
      - FAQ: faq.md
  - Tutorial: tutorial.md
  - Concepts:
      - concepts/phases.md
      - concepts/operators-and-quorums.md
      - concepts/certificates.md
      - concepts/finality.md
      - concepts/slashing-protection.md
      - concepts/speculative-execution.md
      - concepts/fees.md
      - concepts/monthly-costs.md
      - concepts/glossary.md
  - Guides:
      - For workflow authors:
          - developers/write-a-workflow.md
          - developers/test-a-workflow.md
          - developers/releases.md
          - developers/run-a-service.md
          - developers/start-a-project.md
          - developers/write-a-service.md
          - developers/configure-phases.md
          - developers/conditions.md
          - developers/combine-observations.md
          - developers/schedules.md
          - developers/http-and-secrets.md
          - developers/libraries.md
          - developers/manage-releases.md
          - developers/from-a-uv-project.md
          - developers/act-on-results.md
          - developers/trust-policies.md
          - developers/keepers.md
          - developers/streams.md
          - developers/keyed-streams.md
          - developers/stream-api.md
          - developers/other-chains.md
          - developers/pay-for-gas.md
          - developers/approvals.md
          - developers/launch.md
          - developers/safe-and-guardian.md
          - developers/check-an-avs.md
          - developers/replace-an-operator.md
          - developers/replay.md
          - developers/performers.md
          - developers/slashing-and-rewards.md
      - For operators:
          - operators.md
          - operators/join-an-avs.md
          - operators/leave-an-avs.md
          - operators/run-an-agent.md
          - operators/releases.md
          - operators/release-policy.md
          - operators/sandbox.md
          - operators/local-workflow-files.md
          - operators/secrets-and-egress.md
          - operators/run-an-aggregator.md
          - operators/configure-a-node.md
          - operators/keys.md
          - operators/secure-the-bus.md
          - operators/other-chains.md
          - operators/rpc-endpoints.md
          - operators/rpc-requests.md
          - operators/systemd.md
          - operators/docker.md
          - operators/kubernetes.md
          - operators/watch-a-node.md
          - operators/console.md
          - operators/participation.md
          - operators/find-out-why.md
          - operators/on-call.md
      - Migration:
          - from-hourglass.md
          - developers/devkit.md
          - from-chainlink.md
          - upgrade.md
          - operators/leave-bn254.md
  - Reference:
      - Workflows:
          - Python API: reference/python.md
          - Phase types and limits: reference/phases.md
          - reference/reducers.md
          - Trigger conditions: reference/triggers.md
          - reference/handlers.md
          - reference/stream-behaviour.md
          - reference/bundles.md
      - Nodes:
          - reference/commands.md
          - reference/configuration.md
          - reference/avs-file.md
          - reference/project-file.md
          - reference/avs-checks.md
          - reference/safe-batches.md
          - reference/bus.md
          - reference/aggregator.md
          - Reason codes: reasons.md
          - reference/metrics.md
          - reference/participation.md
          - reference/bounds.md
          - reference/secret-protection.md
          - reference/stream-readers.md
          - reference/untrusted-files.md
      - Contracts:
          - Overview: contracts.md
          - Functions: reference/contracts.md
          - reference/errors.md
      - Protocol:
          - protocol.md
          - reference/messages.md
  - Project:
      - architecture.md
      - security.md
      - guarantees.md
      - test-register.md
      - tested.md
      - benchmarks.md
      - compatibility.md
      - decisions/README.md
      - decisions/dependencies.md
