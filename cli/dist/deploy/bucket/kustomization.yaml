apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
nameSuffix: -bucket
resources: [../nightly]
patches:
  # The cluster has no private key, so it cannot verify older backups. `save` verifies the new one before it encrypts it.
  - target: {kind: CronJob}
    patch: |
      - {op: remove, path: /spec/jobTemplate/spec/podFailurePolicy}
      - {op: move, from: /spec/jobTemplate/spec/template/spec/initContainers, path: /spec/jobTemplate/spec/template/spec/containers}
  - path: save.yaml
