# The manual's site. ".ci/run site" builds it with pinned versions; see CONTRIBUTING.md.
site_name: Strata
site_description: A coordination service for locks, leader election, service discovery and configuration
site_url: https://strata-coord.github.io/strata/
# repo_url is omitted, because the theme would then query GitHub's API on every visit.

# The site has the repository's layout, so relative links between Markdown files work in both.
docs_dir: .
exclude_docs: |
  *
  !/*.md
  !/docs/**
  !/bench/*.md
  !/bench/results.svg
  # the theme's own files
  !/assets/**
  !/search/**

plugins:
  - same-dir
  - search

theme:
  name: material
  font: false # the default fonts are loaded from Google
  features:
    - content.code.copy
    - navigation.footer
    - search.highlight
    - toc.integrate # leaves room for wide tables and diagrams
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

# These extensions render the pages as GitHub does, with the same anchors.
markdown_extensions:
  - pymdownx.escapeall
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# With --strict, every warning fails the build.
validation:
  nav:
    omitted_files: warn
  links:
    not_found: warn
    anchors: warn
    absolute_links: warn
    unrecognized_links: warn

not_in_nav: |
  /docs/adr/0*.md

# Keep this in step with docs/README.md.
nav:
  - Introduction: README.md
  - Contents: docs/README.md
  - Tutorials:
      - Your first cluster: docs/tutorials/first-cluster.md
      - Your first Go service: docs/tutorials/first-service.md
      - docs/tutorials/migrate-from-zookeeper.md
      - docs/etcd-consul.md
  - Concepts:
      - docs/overview.md
      - docs/glossary.md
      - docs/guarantees.md
      - docs/limitations.md
      - docs/routes.md
      - docs/agents.md
  - Guides:
      - docs/data.md
      - docs/http.md
      - docs/locks.md
      - docs/sharding.md
      - docs/discovery.md
      - docs/discovery-dns.md
      - docs/dynamic-config.md
      - docs/rollouts.md
      - docs/file-sync.md
      - docs/testing.md
      - docs/embedding.md
  - Operations:
      - docs/deployment.md
      - docs/kubernetes.md
      - docs/security.md
      - docs/kerberos.md
      - docs/membership.md
      - docs/monitoring.md
      - docs/troubleshooting.md
      - docs/backup.md
      - docs/upgrades.md
      - docs/migration.md
      - docs/traffic.md
  - Reference:
      - Command reference: docs/reference/cli.md
      - Settings reference: docs/reference/settings.md
      - docs/reference/metrics.md
      - docs/reference/http-api.md
      - docs/reference/errors.md
      - docs/reference/size-limits.md
      - docs/zk-compat.md
      - docs/reference/zookeeper-protocol.md
      - CHANGELOG.md
  - Performance:
      - bench/RESULTS.md
      - bench/AVAILABILITY.md
      - bench/INTERFACES.md
      - Method: bench/README.md
  - Internals:
      - ARCHITECTURE.md
      - docs/internals/write-path.md
      - docs/internals/sessions.md
      - docs/internals/gossip.md
      - docs/internals/agents.md
      - docs/internals/timeouts.md
      - docs/internals/sharding.md
      - docs/internals/formats.md
      - docs/internals/fault-testing.md
      - docs/internals/upstream-workarounds.md
      - Decision records: docs/adr/README.md
  - Project:
      - CONTRIBUTING.md
      - RELEASING.md
      - SECURITY.md
      - Source code: https://github.com/strata-coord/strata
