apiVersion: batch/v1
kind: Job
metadata:
  name: etcdsnap-fleet
spec:
  completionMode: Indexed
  completions: 8
  parallelism: 8
  activeDeadlineSeconds: 21600
  # A shard that fails does not stop the others.
  backoffLimitPerIndex: 2
  podFailurePolicy:
    rules:
      # A damaged or old backup is the same at the next try.
      - action: FailIndex
        onExitCodes: {operator: In, values: [1]}
  template:
    metadata:
      labels: {app.kubernetes.io/name: etcdsnap, app.kubernetes.io/component: fleet}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: verify
          image: localhost/etcdsnap:0.1.9
          command:
            - etcdsnap
            - verify
            - $(PREFIX)/
            - --shard=$(JOB_COMPLETION_INDEX)/8
            - --max-age=26h
            - --identity=/identity/key.txt
          envFrom:
            - secretRef: {name: etcdsnap-fleet}
          env:
            # Named here too, so that the Pod does not start without it.
            - {name: PREFIX, valueFrom: {secretKeyRef: {name: etcdsnap-fleet, key: PREFIX}}}
          resources:
            requests: {cpu: "1", memory: 1Gi, ephemeral-storage: 1Gi}
            limits: {cpu: "2", memory: 4Gi, ephemeral-storage: 20Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: identity, mountPath: /identity, readOnly: true}
            - {name: store-ca, mountPath: /store-ca, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: identity, secret: {secretName: etcdsnap-identity}}
        - {name: store-ca, configMap: {name: etcdsnap-store-ca, optional: true}}
        - {name: tmp, emptyDir: {}}
