#!/bin/sh
# Regenerates the test CAs and client certificates in this directory. The clients share one key.
set -eu
cd "$(dirname "$0")"
keys=$(mktemp -d)
trap 'rm -r "$keys"' EXIT

for name in root other intermediate client; do
  openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$keys/$name"
done
cp "$keys/client" client.key
for name in root other; do
  openssl req -x509 -key "$keys/$name" -subj "/CN=$name" -days 36500 -out "$name.crt"
done

# issue FILE KEY SUBJECT ISSUER DAYS EXTENSION
issue() {
  openssl req -new -utf8 -key "$keys/$2" -subj "$3" -addext "$6" |
    openssl x509 -req -CA "$4.crt" -CAkey "$keys/$4" -days "$5" -copy_extensions copy -out "$1.crt"
}
issue intermediate intermediate /CN=intermediate root 36500 basicConstraints=CA:TRUE
issue valid client /CN=voilà root 36500 subjectAltName=DNS:app,URI:urn:none,URI:urn:app
issue chained client /CN=chained intermediate 36500 extendedKeyUsage=clientAuth
cat intermediate.crt >>chained.crt
issue expired client /CN=voilà root -1 extendedKeyUsage=clientAuth
issue server-only client /CN=voilà root 36500 extendedKeyUsage=serverAuth
issue untrusted client /CN=voilà other 36500 extendedKeyUsage=clientAuth
