"""The kinds of interfaces. Each module extracts some of them from a tree."""

from interfaces import records
from interfaces.kinds import (
    commands,
    configuration,
    console,
    constants,
    encodings,
    gateway,
    java,
    kubernetes,
    metrics,
    objects,
    options,
    output,
    protobuf,
    python,
    webhook,
)

SHOWN = [
    kubernetes.CRD,
    kubernetes.HELM,
    kubernetes.KUSTOMIZATION,
    commands.COMMAND,
    configuration.CONFIG,
    options.OPTION,
    output.JSON,
    metrics.METRIC,
    constants.HTTP,
    constants.FUSE,
    constants.NAME,
    console.CONSOLE,
    gateway.GATEWAY,
    webhook.WEBHOOK,
    python.PYTHON,
    java.JAVA,
    objects.RUST,
]
STORED = [constants.CSI, constants.TAG, encodings.ENCODING, protobuf.PROTO]
KINDS = {records.INTERFACES: SHOWN, records.LAYOUTS: STORED}
