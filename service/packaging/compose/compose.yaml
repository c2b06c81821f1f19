# Three members on one machine, without TLS or access control: see service/docs/containers.md.
name: coord

x-member: &member
  image: ${COORD_IMAGE:-coord:0.8.0}
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 30s
  environment:
    COORD_CLUSTER_FILE: /etc/coord/cluster.conf
    COORD_LISTEN_ZOOKEEPER: 0.0.0.0:2181
  healthcheck:
    test: [CMD, coordctl, health]
    interval: 5s

# The folder is mounted, because a mounted file would not follow an editor that replaces it.
services:
  n1:
    <<: *member
    command: [--name, n1]
    ports: ["127.0.0.1:4701:4701"]
    volumes: ["n1:/var/lib/coord", ".:/etc/coord:ro,z"]
  n2:
    <<: *member
    command: [--name, n2]
    ports: ["127.0.0.1:4711:4701"]
    volumes: ["n2:/var/lib/coord", ".:/etc/coord:ro,z"]
  n3:
    <<: *member
    command: [--name, n3]
    ports: ["127.0.0.1:4721:4701"]
    volumes: ["n3:/var/lib/coord", ".:/etc/coord:ro,z"]

volumes: {n1: {}, n2: {}, n3: {}}
