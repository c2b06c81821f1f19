# The script `build` runs MkDocs on a copy of the pages, in which `.github` is `github`.
site_name: Coord
copyright: !ENV COORD_VERSION
docs_dir: !ENV COORD_PAGES
use_directory_urls: false  # links must also work without a server
theme:
  name: material
  custom_dir: theme
  font: false  # the theme's fonts would come from another host
  features: [content.code.copy]
extra:
  generator: false
plugins:
  - search:
      separator: '[\s\-.,:;/()\[\]=]+'
markdown_extensions:
  - attr_list
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      # The same anchors as on a forge.
      slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}

# Every page of the tree must be here.
nav:
  - Overview: README.md
  - Concepts: client/docs/concepts.md
  - Tutorial: client/docs/tutorial.md
  - Recipes:
      - client/docs/recipes.md
      - client/docs/leader-recipes.md
      - client/docs/pod-recipes.md
  - Using Coord:
      - Contents: client/docs/README.md
      - From a shell:
          - client/docs/coordctl.md
          - client/docs/keys.md
          - client/docs/expiry.md
          - client/docs/locks.md
          - client/docs/administration.md
      - C++:
          - client/docs/library.md
          - client/docs/library-locks.md
          - client/docs/library-services.md
      - Python:
          - The Python client: client/python/README.md
          - client/docs/python-services.md
      - Go: client/go/README.md
      - Node.js:
          - The Node.js client: client/node/README.md
          - client/docs/node-services.md
      - Java:
          - The Java client: client/java/README.md
          - client/docs/java-services.md
          - client/docs/java-job.md
      - HTTP:
          - client/docs/http.md
          - client/docs/holders.md
          - client/docs/http-locks.md
      - client/docs/jobs.md
      - client/docs/groups.md
      - client/docs/shard-trouble.md
      - client/docs/services.md
      - client/docs/stay.md
      - The contract: client/docs/contract.md
      - client/docs/errors.md
  - Running Coord:
      - Contents: service/docs/README.md
      - Setting up:
          - service/docs/install.md
          - service/docs/any-linux.md
          - service/docs/production.md
          - service/docs/containers.md
          - service/docs/sizing.md
          - service/docs/regions.md
      - Security:
          - service/docs/tls.md
          - service/docs/access-control.md
          - service/docs/rights-file.md
          - service/docs/identities.md
          - service/docs/audit-log.md
          - github/SECURITY.md
      - Maintenance:
          - service/docs/restart.md
          - service/docs/upgrade.md
          - service/docs/membership.md
          - service/docs/by-hand.md
          - service/docs/backup.md
          - service/docs/archive.md
      - Observing:
          - service/docs/monitoring.md
          - service/docs/console.md
          - service/docs/events.md
          - service/docs/load.md
          - service/docs/quotas.md
      - Something is wrong:
          - service/docs/disasters.md
          - service/docs/container-disasters.md
          - service/docs/replace-disk.md
          - service/docs/restore.md
          - service/docs/full-disk.md
          - service/docs/damaged-files.md
          - service/docs/lost-lock.md
          - service/docs/sick-members.md
      - service/docs/settings.md
      - service/docs/ports.md
      - service/docs/retention.md
      - service/docs/files.md
  - etcd and ZooKeeper:
      - service/docs/programs.md
      - service/docs/etcd.md
      - service/docs/etcd-move.md
      - service/docs/etcd-flags.md
      - service/docs/etcd-differences.md
      - service/docs/zookeeper.md
      - service/docs/zookeeper-sasl.md
      - service/docs/zookeeper-move.md
      - service/docs/zookeeper-secured-move.md
      - service/docs/zookeeper-differences.md
      - service/docs/both-move.md
  - Reference:
      - coordctl: reference/coordctl.md
      - C++: reference/cpp.md
      - Python: reference/python.md
      - Go: reference/go.md
      - Node.js: reference/node.md
      - Java: reference/java.md
      - HTTP: reference/http.md
  - Changelog: CHANGELOG.md
  - Inside Coord:
      - Architecture: service/ARCHITECTURE.md
      - tests/bench/RESULTS.md
      - github/CONTRIBUTING.md
      - The source:
          - raft/README.md
          - raft/storage/recovery.md
          - schema/README.md
          - service/README.md
          - service/api/README.md
          - service/auth/README.md
          - service/backup/README.md
          - service/admission/README.md
          - service/directory/README.md
          - service/etcd/README.md
          - service/frontend/README.md
          - service/health/README.md
          - service/http/README.md
          - service/http/console/README.md
          - service/metrics/README.md
          - service/migration/README.md
          - service/packaging/monitoring/README.md
          - service/replica/README.md
          - service/server/README.md
          - service/state/README.md
          - service/store/README.md
          - service/upkeep/README.md
          - service/watch/README.md
          - service/zookeeper/README.md
          - client/README.md
          - client/coordctl/README.md
          - client/java/src/README.md
      - The tests:
          - tests/README.md
          - tests/ageing/README.md
          - tests/bench/README.md
          - tests/clients/contract/README.md
          - tests/console/README.md
          - tests/etcd/README.md
          - tests/fuzz/README.md
          - tests/raft/core/exhaustive/README.md
          - tests/releases/README.md
          - tests/sim/README.md
          - tests/zookeeper/README.md
          - jepsen/README.md
