# The package as one ConfigMap for each directory, so that examples/distributed needs no image of
# its own. tests/training/test_example.py checks that no module is missing.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
configMapGenerator:
- name: forebay-python
  files:
  - src/forebay/__init__.py
  - src/forebay/blocks.py
  - src/forebay/claim.py
  - src/forebay/claims.py
  - src/forebay/draft.py
  - src/forebay/files.py
  - src/forebay/filesystem.py
  - src/forebay/hints.py
  - src/forebay/homes.py
  - src/forebay/ioctls.py
  - src/forebay/mounted.py
  - src/forebay/mounted_draft.py
  - src/forebay/mounts.py
  - src/forebay/move.py
  - src/forebay/position.py
  - src/forebay/sampler.py
  - src/forebay/sender.py
  - src/forebay/skipping.py
- name: forebay-python-gateway
  files:
  - src/forebay/gateway/__init__.py
  - src/forebay/gateway/bucket.py
  - src/forebay/gateway/client.py
  - src/forebay/gateway/reader.py
  - src/forebay/gateway/signing.py
  - src/forebay/gateway/writer.py
- name: forebay-python-torch
  files:
  - src/forebay/torch/__init__.py
  - src/forebay/torch/accelerate.py
  - src/forebay/torch/dealer.py
  - src/forebay/torch/exchange.py
  - src/forebay/torch/sampler.py
  - src/forebay/torch/shards.py
# With a hash in their names, each change would change the Job, which is immutable.
generatorOptions: {disableNameSuffixHash: true}
