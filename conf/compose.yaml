# A three-node ring with one container and volume per node. Clients connect to ports 7001 to 7003
# on the host. Requires Docker Compose 2.23.1 or newer. From the root of a clone:
#
#   export REDYNAMO_PASSWORD=... REDYNAMO_PEER_SECRET=...
#   docker compose -f conf/compose.yaml up --build --detach --wait
#
# This is an example. To survive the loss of a machine, run the nodes on separate machines.

name: redynamo

configs:
  ring.conf:
    content: |
      requirepass "${REDYNAMO_PASSWORD:?must be set to the client password}"
      peer-secret "${REDYNAMO_PEER_SECRET:?must be set to a secret shared by the nodes}"
      seeds n1:16379,n2:16379,n3:16379

x-node: &node
  image: redynamo
  build:
    context: ..
    dockerfile: conf/Dockerfile
  configs: [ring.conf]
  restart: unless-stopped
  # A clean shutdown takes up to 9 s.
  stop_grace_period: 10s

services:
  n1:
    <<: *node
    # This node creates the ring on its first start. Later starts read the membership from disk.
    command: [/ring.conf, --node-name, n1, --announce-host, n1, --bootstrap, "yes"]
    ports: ["7001:6379"]
    volumes: ["n1:/data"]
  n2:
    <<: *node
    command: [/ring.conf, --node-name, n2, --announce-host, n2]
    ports: ["7002:6379"]
    volumes: ["n2:/data"]
  n3:
    <<: *node
    command: [/ring.conf, --node-name, n3, --announce-host, n3]
    ports: ["7003:6379"]
    volumes: ["n3:/data"]

volumes:
  n1:
  n2:
  n3:
