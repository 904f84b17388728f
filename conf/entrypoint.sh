#!/bin/sh
# Accepts the same arguments as the Redis and Valkey images, so that existing Compose files work:
# directives, a configuration file, or a command such as `redis-server /redis.conf`.
#
# In those images, `dir ./` means the /data volume, so change to /data if the file has that line.
# Otherwise stay in /, where the default dir (./data) is also the volume.
for word in "$@"; do
  case $word in
  /*.conf)
    if grep -Eiqs '^[[:blank:]]*dir[[:blank:]]+"?[.]/?"?[[:space:]]*$' "$word"; then
      cd data || exit
      break
    fi
    ;;
  esac
done
case $1 in
'' | -* | *.conf) exec redynamo "$@" ;;
*) exec "$@" ;;
esac
