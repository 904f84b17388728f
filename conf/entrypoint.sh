#!/bin/sh
# Accepts the same arguments as the Redis and Valkey images, so that existing Compose files work:
# directives, a configuration file, or a command such as `redis-server /redis.conf`.
#
# Started as root, it runs the command as the owner of the volume, which those images leave to user 999.
# A volume that belongs to root is given to user 1000 first.
if [ "$(id -u)" = 0 ] && [ -d data ]; then
  owner=$(stat -L -c %u:%g data) || exit
  [ "${owner%:*}" != 0 ] || owner=1000:1000
  # A failure is harmless for a file that is mounted read-only.
  find -H data -xdev ! -uid "${owner%:*}" -exec chown -h "$owner" {} + 2>/dev/null
  exec setpriv --reuid "${owner%:*}" --regid "${owner#*:}" --clear-groups sh "$0" "$@"
fi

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
