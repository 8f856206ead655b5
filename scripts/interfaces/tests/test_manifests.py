"""Planted changes of CRDs, Helm values and kustomizations."""

from typing import ClassVar

from interfaces.kinds import kubernetes
from interfaces.tests.planting import Planting

OPTIONS = """{type: object, additionalProperties: {type: string},
  x-kubernetes-validations: [{rule: 'self.all(k, k in ["region"])'}]}""".replace("\n", "")
CRD = """
kind: CustomResourceDefinition
spec:
  group: forebay.io
  scope: Namespaced
  names: {kind: Dataset, plural: datasets, shortNames: [dset], categories: [forebay]}
  versions:
  - name: v1
    served: true
    additionalPrinterColumns: [{name: Hits, type: string}]
    subresources: {scale: {specReplicasPath: .spec.copies}}
    schema:
      openAPIV3Schema:
        properties:
          status: {type: object, properties: {opens: {type: integer}}}
          spec:
            type: object
            required: [uri]
            properties:
              uri: {type: string, maxLength: 100}
              mode: {type: string, enum: [through, back]}
              copies: {type: integer, minimum: 1}
              tiers: {type: array, items: {type: object, properties: {dir: {type: string}}}}
              options: OPTIONS
""".replace("OPTIONS", OPTIONS)


class Definitions(Planting):
    kind = kubernetes.CRD
    files: ClassVar = {"crds/yaml/datasets.yaml": CRD}

    def test_breaks(self):
        self.caught("short name dset is missing", ("[dset]", "[fbds]"))
        self.caught("category forebay is missing", ("[forebay]", "[]"))
        self.caught("column Hits is missing", ("Hits", "Ratio"))
        self.caught("subresource scale is missing", ("scale", "status"))
        self.caught("Dataset v1 is missing", ("served: true", "served: false"))
        self.caught("status.opens is missing", ("opens", "reads"))
        self.caught("spec.tiers[].dir is missing", ("dir:", "path:"))
        self.caught("took integer and takes string", ("integer, min", "string, min"))
        self.caught("no longer takes the value back", ("through, back", "through"))
        self.caught("spec.mode has become required", ("[uri]", "[uri, mode]"))
        self.caught(
            "spec.tiers[].size has become required",
            ("properties: {dir", "required: [size], properties: {size: {type: string}, dir"),
        )
        self.caught("had the maxLength 100 and has 99", ("100", "99"))
        self.caught("had the minimum 1 and has 2", ("minimum: 1", "minimum: 2"))
        self.caught("had no maxItems", ("array,", "array, maxItems: 4,"))
        self.caught("takes only some", ("maxLength: 100", "pattern: ^s3"))
        typed = "{type: object, properties: {region: {type: boolean}}}"
        self.caught("options.region took string and takes boolean", (OPTIONS, typed))

    def test_widening(self):
        untyped = "x-kubernetes-preserve-unknown-fields: true"
        self.allowed(("[dset]", "[fbds, dset]"), ("through, back", "through, back, around"))
        self.allowed(("100", "101"), (", minimum: 1", ""), ("[uri]", "[]"))
        self.allowed((", enum: [through, back]", ""))
        self.allowed(("type: integer, min", "x-kubernetes-int-or-string: true, pattern: x, min"))
        self.allowed(("type: string, maxLength: 100", untyped))
        self.allowed(("{type: object, properties: {dir: {type: string}}}", f"{{{untyped}}}"))
        self.allowed((OPTIONS, f"{{type: object, {untyped}}}"))
        self.allowed((OPTIONS, "{type: object, properties: {region: {type: string}}}"))
        self.allowed(("[uri]", "[uri, mode]"), ("enum:", "default: back, enum:"))
        new = "{auth: {type: object, required: [key], properties: {key: {type: string}}}, dir"
        self.allowed(("{dir", new))


class Values(Planting):
    kind = kubernetes.HELM
    files: ClassVar = {
        "manifests/chart/values.schema.json": """{
            "type": "object", "additionalProperties": false,
            "properties": {"monitoring": {"$ref": "#/definitions/switch"}},
            "definitions": {"switch": {"additionalProperties": false, "type": "object",
                "properties": {"enabled": {"type": "boolean"}}}}
        }"""
    }

    def test_breaks(self):
        self.caught(".Values.monitoring is missing", ("monitoring", "metrics"))
        self.caught(".Values.monitoring.enabled is missing", ("enabled", "create"))
        self.caught("took boolean and takes string", ("boolean", "string"))

    def test_widening(self):
        self.allowed(('"boolean"', '["boolean", "string"]'))
        self.allowed(("enabled", "create"), ('{"additionalProperties": false, ', "{"))


class Kustomizations(Planting):
    kind = kubernetes.KUSTOMIZATION
    files: ClassVar = {"manifests/components/pdb/kustomization.yaml": "kind: Component"}

    def test_breaks(self):
        self.caught("was Component and is Kustomization", ("Component", "Kustomization"))
        old = self.kind.extract(self.tree())
        self.assertIn("pdb is missing", self.kind.breaks(old, {}, self.tree())[0])
