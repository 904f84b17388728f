#!/bin/sh
# Restarts the pods of conf/kubernetes.yaml that do not run its latest version, one at a time:
#
#   kubectl apply -f conf/kubernetes.yaml && sh conf/kubernetes-rollout.sh [kubectl options]
#
# It deletes a working pod only while the ring can do without it, and stops if that takes more than
# ten minutes. It is safe to run again.
set -eu
name=${STATEFULSET:-redynamo}

generation=$(kubectl "$@" get "statefulset/$name" -o 'jsonpath={.metadata.generation}')
kubectl "$@" wait "statefulset/$name" --for "jsonpath={.status.observedGeneration}=$generation"
revision=$(kubectl "$@" get "statefulset/$name" -o 'jsonpath={.status.updateRevision}')
outdated=$(kubectl "$@" get pods \
  -l "app.kubernetes.io/name=$name,controller-revision-hash!=$revision" \
  -o 'jsonpath={range .items[*]}{.metadata.name}={.status.conditions[?(@.type=="Ready")].status} {end}')

# A pod that is not ready serves nothing, and the new version may be what it needs.
for entry in $outdated; do
  [ "${entry#*=}" = True ] || kubectl "$@" delete pod "${entry%=*}"
done
for entry in $outdated; do
  [ "${entry#*=}" = True ] || continue
  kubectl "$@" exec "${entry%=*}" -- redynamo wait
  kubectl "$@" delete pod "${entry%=*}"
done

replicas=$(kubectl "$@" get "statefulset/$name" -o 'jsonpath={.spec.replicas}')
for field in updatedReplicas readyReplicas; do
  kubectl "$@" wait "statefulset/$name" --for "jsonpath={.status.$field}=$replicas" --timeout 10m
done
