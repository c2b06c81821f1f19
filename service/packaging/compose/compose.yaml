# Three members on one machine, with TLS and access control: see service/docs/containers.md.
# To get the administrator's login file: docker compose cp init:/var/lib/coord/root.pem .
name: coord

x-container: &container
  image: ${COORD_IMAGE:-coord:0.9.0}
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-member: &member
  <<: *container
  depends_on: {init: {condition: service_completed_successfully}}
  restart: unless-stopped
  stop_grace_period: 30s
  environment:
    COORD_LISTEN_ZOOKEEPER: 0.0.0.0:2181
    COORDCTL_TLS_CA: /etc/coord/ca.crt  # and no login, which a revocation would end
    COORDCTL_ENDPOINTS: 127.0.0.1:4701
  healthcheck:
    test: [CMD, coordctl, health]
    interval: 5s

# Members get the files of init, with an empty file in place of the CA's key.
x-files: &files files:/etc/coord:ro
x-no-ca-key: &no-ca-key /dev/null:/etc/coord/ca.key:ro

services:
  # Writes the settings and certificates once. A new volume belongs to the image's user only at this path.
  init:
    <<: *container
    entrypoint: [coordctl]
    command: [init, --if-missing, "n1=n1,n2=n2,n3=n3", --host, "127.0.0.1,localhost",
              --endpoints, "127.0.0.1:4701,127.0.0.1:4711,127.0.0.1:4721"]
    working_dir: /var/lib/coord
    volumes: ["files:/var/lib/coord"]
  n1:
    <<: *member
    command: [--config, /etc/coord/n1.conf]
    ports: ["127.0.0.1:4701:4701"]
    volumes: ["n1:/var/lib/coord", *files, *no-ca-key]
  n2:
    <<: *member
    command: [--config, /etc/coord/n2.conf]
    ports: ["127.0.0.1:4711:4701"]
    volumes: ["n2:/var/lib/coord", *files, *no-ca-key]
  n3:
    <<: *member
    command: [--config, /etc/coord/n3.conf]
    ports: ["127.0.0.1:4721:4701"]
    volumes: ["n3:/var/lib/coord", *files, *no-ca-key]

volumes: {files: {}, n1: {}, n2: {}, n3: {}}
