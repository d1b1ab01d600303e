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
          - concepts/calls.md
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
          - developers/test-a-year.md
          - developers/releases.md
          - developers/run-a-service.md
      - Keepers and monitors:
          - developers/keepers.md
          - developers/rehearse-a-release.md
          - developers/alarms.md
          - developers/read-the-chain.md
      - Phases:
          - developers/depeg-guard.md
          - developers/configure-phases.md
          - developers/conditions.md
          - developers/combine-observations.md
          - developers/schedules.md
          - developers/http-and-secrets.md
      - Projects:
          - developers/start-a-project.md
          - developers/libraries.md
          - developers/pay-for-gas.md
          - developers/replay.md
      - Migrate:
          - from-hourglass.md
          - developers/move-an-avs.md
          - developers/devkit.md
          - developers/performers.md
          - from-chainlink.md
  - Use results:
      - Path to production:
          - developers/act-on-results.md
          - developers/streams.md
      - More guides:
          - developers/trust-policies.md
          - developers/keyed-streams.md
          - developers/python-client.md
          - developers/other-chains.md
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
          - operators/participation.md
          - operators/leave-bn254.md
  - Operate:
      - Path to production:
          - operators.md
          - operators/join-an-avs.md
      - Run the agent:
          - operators/run-an-agent.md
          - operators/keys.md
          - operators/rpc-endpoints.md
          - operators/releases.md
          - operators/secrets-and-egress.md
          - operators/leave-an-avs.md
      - Deploy:
          - operators/systemd.md
          - operators/docker.md
          - operators/kubernetes.md
      - Monitor:
          - operators/watch-a-node.md
          - operators/find-out-why.md
          - operators/on-call.md
  - Security:
      - security.md
      - guarantees.md
      - limitations.md
      - audit.md
      - attacks.md
  - Reference:
      - Workflows:
          - Python API: reference/python.md
          - Phase types and limits: reference/phases.md
          - reference/meaning.md
          - reference/phase-options.md
          - reference/reducers.md
          - reference/triggers.md
          - reference/handlers.md
          - reference/http-and-secrets.md
          - reference/schedules.md
          - reference/recovery.md
          - reference/monitors.md
          - reference/forwarders.md
      - Projects and releases:
          - reference/commands.md
          - reference/project-file.md
          - reference/releases.md
          - reference/money.md
          - reference/service-health.md
          - reference/local-networks.md
          - reference/performers.md
          - reference/hourglass.md
      - Results:
          - reference/consumers.md
          - reference/streams.md
          - reference/contracts.md
          - reference/errors.md
      - AVSs:
          - reference/avs-file.md
          - reference/operator-tables.md
          - reference/safe-batches.md
          - reference/slashing.md
          - reference/participation.md
      - Nodes:
          - reference/configuration.md
          - reference/settings-files.md
          - reference/agent.md
          - reference/aggregator.md
          - reference/running-releases.md
          - reference/bus.md
          - reference/messages.md
          - reference/rpc.md
          - reference/monitoring.md
          - reference/metrics.md
          - Reason codes: reasons.md
          - reference/bounds.md
      - Versions and performance:
          - upgrade.md
          - compatibility.md
          - benchmarks.md
  # The search leaves out the last two tabs: see docs/mkdocs_hooks.py.
  - Internals:
      - architecture.md
      - protocol.md
      - contracts.md
      - test-register.md
      - tested.md
      - decisions/README.md
      - decisions/dependencies.md
  - Archive:
      - archive/index.md
      - archive/upgrade-from-0.7.md
      - archive/upgrade-from-0.6.md
      - archive/upgrade-from-0.5.md
      - archive/changelog.md
      - archive/contracts.md
      - archive/vaults.md
      - archive/consumers.md
      - archive/keepers.md
      - archive/project-files.md
      - archive/nodes.md
      - archive/networks.md
