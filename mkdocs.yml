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

# One tab for each role. A tab starts with the role's path, as docs/index.md lists it.
nav:
  - Start:
      - Introduction: index.md
      - tutorial.md
      - FAQ: faq.md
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
  - Build:
      - Path to production:
          - developers/write-a-workflow.md
          - developers/test-a-workflow.md
          - developers/releases.md
          - developers/run-a-service.md
      - Services:
          - developers/start-a-project.md
          - developers/keepers.md
          - developers/alarms.md
          - developers/write-a-service.md
          - developers/read-the-chain.md
          - developers/schedules.md
          - developers/pay-for-gas.md
      - Phases:
          - developers/configure-phases.md
          - developers/conditions.md
          - developers/combine-observations.md
          - developers/http-and-secrets.md
          - developers/approvals.md
      - Code and releases:
          - developers/libraries.md
          - developers/from-a-uv-project.md
          - developers/manage-releases.md
          - developers/close-a-service.md
          - developers/replay.md
          - developers/performers.md
      - Migrate:
          - from-hourglass.md
          - developers/devkit.md
          - from-chainlink.md
  - Use results:
      - Path to production:
          - developers/act-on-results.md
          - developers/streams.md
      - More guides:
          - developers/trust-policies.md
          - developers/deliveries.md
          - developers/python-client.md
          - developers/keyed-streams.md
          - developers/stream-api.md
          - developers/other-chains.md
          - developers/unguarded-consumers.md
  - Own an AVS:
      - Path to production:
          - developers/launch.md
          - developers/safe-and-guardian.md
          - operators/secure-the-bus.md
          - operators/run-an-aggregator.md
          - developers/check-an-avs.md
      - More guides:
          - developers/sepolia.md
          - developers/replace-an-operator.md
          - developers/slashing-and-rewards.md
          - operators/other-chains.md
          - operators/participation.md
          - operators/leave-bn254.md
  - Operate:
      - Path to production:
          - operators.md
          - operators/join-an-avs.md
      - Run the agent:
          - operators/run-an-agent.md
          - operators/configure-a-node.md
          - operators/keys.md
          - operators/rpc-endpoints.md
          - operators/rpc-requests.md
          - operators/leave-an-avs.md
      - Run authors' code:
          - operators/releases.md
          - operators/release-policy.md
          - operators/sandbox.md
          - operators/secrets-and-egress.md
          - operators/local-workflow-files.md
      - Deploy:
          - operators/systemd.md
          - operators/docker.md
          - operators/kubernetes.md
      - Monitor:
          - operators/watch-a-node.md
          - operators/console.md
          - operators/find-out-why.md
          - operators/on-call.md
  - Security:
      - security.md
      - guarantees.md
      - For auditors:
          - test-register.md
  - Reference:
      - Workflows:
          - Python API: reference/python.md
          - Phase types and limits: reference/phases.md
          - reference/reducers.md
          - Trigger conditions: reference/triggers.md
          - reference/handlers.md
          - reference/contract-objects.md
          - reference/forwarders.md
          - reference/stream-behaviour.md
          - reference/project-file.md
          - reference/service-health.md
          - reference/decimals.md
          - reference/bundles.md
      - Nodes:
          - reference/commands.md
          - reference/configuration.md
          - reference/avs-file.md
          - reference/avs-apply.md
          - reference/avs-checks.md
          - reference/local-networks.md
          - reference/rehearsals.md
          - reference/safe-batches.md
          - reference/bus.md
          - reference/aggregator.md
          - reference/feed-audit.md
          - reference/earlier-vaults.md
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
      - Versions and performance:
          - upgrade.md
          - compatibility.md
          - benchmarks.md
  - Contribute:
      - architecture.md
      - tested.md
      - decisions/README.md
      - decisions/dependencies.md
