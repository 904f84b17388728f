# Image for one Redynamo node. From the root of a clone:
#
#   docker build -f conf/Dockerfile -t redynamo .
#   docker run -d -p 6379:6379 -v redynamo:/data redynamo --requirepass SECRET
#
# Arguments are passed to the server: directives, or the path of a mounted configuration file.
# Commands written for the Redis and Valkey images also work: `redis-server ...`, `valkey-cli ping`.

ARG NODE_VERSION=26

FROM node:${NODE_VERSION}-slim AS build
WORKDIR /build
COPY . .
# npm ci also builds the server.
RUN npm ci --no-audit --no-fund && npm prune --omit=dev

FROM node:${NODE_VERSION}-slim
# jemalloc returns freed memory to the operating system. redis-tools provides redis-cli.
RUN apt-get update && apt-get install --yes --no-install-recommends libjemalloc2 redis-tools \
  && rm -rf /var/lib/apt/lists/*
ENV LD_PRELOAD=libjemalloc.so.2
WORKDIR /app
COPY --from=build /build/package.json ./
COPY --from=build /build/node_modules ./node_modules
COPY --from=build /build/dist ./dist
COPY --from=build /build/conf/entrypoint.sh ./
RUN cd /usr/local/bin && ln -s /usr/bin/redis-cli valkey-cli \
  && for name in redynamo redis-server valkey-server; do ln -s /app/dist/main.js "$name"; done
RUN install --directory --owner=node --group=node --mode=0700 /data
# As in the Redis image, there is no USER: the entrypoint drops its privileges, and becomes the owner of
# /data. For a new volume that is the user node (1000).
# With / as the working directory, the default dir (./data) is the volume.
WORKDIR /
VOLUME /data

# Client port and peer port.
EXPOSE 6379 16379
# The server reports its readiness on this socket, whatever its ports, passwords and TLS settings.
# /dev/shm is writable for any --user and with --read-only. Nodes that share it (--ipc, or one pod)
# need different paths.
ENV REDYNAMO_HEALTH_SOCKET=/dev/shm/redynamo-health.sock
HEALTHCHECK --interval=5s --timeout=10s --start-period=30s \
  CMD ["node", "/app/dist/health-check.js"]

ENTRYPOINT ["sh", "/app/entrypoint.sh"]
