apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [../bucket]
patches:
  # The manifests may refer to a file anywhere on the node. This Pod can read the key of the CA.
  - target: {kind: CronJob}
    patch: |
      - {op: add, path: /spec/jobTemplate/spec/template/spec/containers/0/command/-, value: --node-files=/node}
      - op: add
        path: /spec/jobTemplate/spec/template/spec/containers/0/volumeMounts/-
        value: {name: node, mountPath: /node, readOnly: true, mountPropagation: HostToContainer}
      - op: add
        path: /spec/jobTemplate/spec/template/spec/volumes/-
        value: {name: node, hostPath: {path: /, type: Directory}}
