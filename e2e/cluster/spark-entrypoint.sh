#!/bin/bash
# Stands in for the entrypoint of Spark's image: starts an executor with the variables that the driver gives its pod.
set -euo pipefail
[ "${1:-}" = executor ] || exec "$@"
options=()
for name in "${!SPARK_JAVA_OPT_@}"; do options+=("${!name}"); done
exec java "${options[@]}" "-Xmx$SPARK_EXECUTOR_MEMORY" -cp '/opt/spark/jars/*' \
  org.apache.spark.scheduler.cluster.k8s.KubernetesExecutorBackend \
  --driver-url "$SPARK_DRIVER_URL" --executor-id "$SPARK_EXECUTOR_ID" --cores "$SPARK_EXECUTOR_CORES" \
  --app-id "$SPARK_APPLICATION_ID" --hostname "$SPARK_EXECUTOR_POD_IP" \
  --resourceProfileId "$SPARK_RESOURCE_PROFILE_ID" --podName "$SPARK_EXECUTOR_POD_NAME"
