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
  - Start:
      - Installing: service/docs/install.md
      - A secured cluster: service/docs/production.md
      - Concepts: client/docs/concepts.md
      - Tutorial: client/docs/tutorial.md
  - Your language:
      - What each client can do: client/docs/clients.md
      - Python: client/python/README.md
      - Go: client/go/README.md
      - Java: client/java/README.md
      - Node.js: client/node/README.md
      - C++: client/docs/cpp.md
      - HTTP: client/docs/http.md
  - Building:
      - Connecting and coordctl: client/docs/connecting.md
      - Keys and watches: client/docs/keys.md
      - Locks and leaders: client/docs/locks.md
      - Jobs: client/docs/jobs.md
      - Groups and shards: client/docs/groups.md
      - The contract: client/docs/contract.md
      - Recipes: client/docs/recipes.md
      - Recipes for pods: client/docs/pod-recipes.md
  - Operating:
      - Sizing: service/docs/sizing.md
      - Containers and Kubernetes: service/docs/containers.md
      - Regions: service/docs/regions.md
      - TLS: service/docs/tls.md
      - Users, logins and audit: service/docs/access-control.md
      - Teams and quotas: service/docs/teams.md
      - Members: service/docs/membership.md
      - Restart and upgrade: service/docs/restart.md
      - Backups: service/docs/backup.md
      - Monitoring: service/docs/monitoring.md
      - The web console: service/docs/console.md
  - Trouble:
      - Symptoms and alerts: service/docs/symptoms.md
      - Disasters and restoring: service/docs/disasters.md
      - Disks: service/docs/disks.md
      - Slow or unstable: service/docs/slow.md
      - A lost lock: service/docs/lost-lock.md
      - A leaked credential: service/docs/leaked-credential.md
  - etcd and ZooKeeper:
      - etcd's clients: service/docs/etcd.md
      - Moving from etcd: service/docs/etcd-move.md
      - ZooKeeper's clients: service/docs/zookeeper.md
      - Moving from ZooKeeper: service/docs/zookeeper-move.md
      - Moving from both: service/docs/both-move.md
      - Kerberos: service/docs/zookeeper-sasl.md
      - Kubernetes, Patroni and other programs: service/docs/programs.md
  - Reference:
      - Settings: service/docs/settings.md
      - Errors: client/docs/errors.md
      - Ports: service/docs/ports.md
      - Files: service/docs/files.md
      - coordctl: reference/coordctl.md
      - C++: reference/cpp.md
      - Python: reference/python.md
      - Go: reference/go.md
      - Node.js: reference/node.md
      - Java: reference/java.md
      - HTTP: reference/http.md
  - Changelog: CHANGELOG.md
  - Security policy: github/SECURITY.md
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
          - service/console/README.md
          - service/directory/README.md
          - service/disk/README.md
          - service/etcd/README.md
          - service/frontend/README.md
          - service/health/README.md
          - service/http/README.md
          - service/membership/README.md
          - service/metrics/README.md
          - service/migration/README.md
          - service/packaging/monitoring/README.md
          - service/replica/README.md
          - service/server/README.md
          - service/settings/README.md
          - service/state/README.md
          - service/store/README.md
          - service/tls/README.md
          - service/upkeep/README.md
          - service/watch/README.md
          - service/zookeeper/README.md
          - client/README.md
          - client/holders.md
          - client/coordctl/README.md
          - client/java/src/README.md
      - The tests:
          - tests/README.md
          - tests/ageing/README.md
          - tests/bench/README.md
          - tests/clients/contract/README.md
          - tests/clients/rules/README.md
          - tests/console/README.md
          - tests/containers/README.md
          - tests/etcd/README.md
          - tests/fuzz/README.md
          - tests/manual/README.md
          - tests/package/README.md
          - tests/raft/core/exhaustive/README.md
          - tests/releases/README.md
          - tests/sim/README.md
          - tests/zookeeper/README.md
          - jepsen/README.md
