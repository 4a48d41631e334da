apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcdsnap-backup
spec:
  schedule: "0 2 * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 43200
  jobTemplate:
    spec:
      # A run that hangs would forbid all later ones.
      activeDeadlineSeconds: 3600
      backoffLimit: 3
      podFailurePolicy:
        rules:
          # Another backup does not repair an older one.
          - action: FailJob
            onExitCodes: {containerName: verify, operator: In, values: [1, 2]}
      template:
        metadata:
          labels: {app.kubernetes.io/name: etcdsnap, app.kubernetes.io/component: backup}
        spec:
          restartPolicy: Never
          hostNetwork: true
          automountServiceAccountToken: false
          enableServiceLinks: false
          nodeSelector: {node-role.kubernetes.io/control-plane: ""}
          tolerations:
            - {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}
          securityContext:
            seccompProfile: {type: RuntimeDefault}
          initContainers:
            - name: save
              image: localhost/etcdsnap:0.1.9
              command:
                - etcdsnap
                - save
                - /backups/
                - --keep-within=3d
                - --keep-daily=7
                - --keep-weekly=4
                - --metrics=/metrics/etcdsnap-nightly.prom
                - --metrics-label=backup=nightly
              # It is read-only, so a destination that is relative by mistake fails.
              workingDir: /
              env:
                - {name: ETCDCTL_ENDPOINTS, value: "https://127.0.0.1:2379"}
                - {name: ETCDCTL_CACERT, value: /pki/ca.crt}
                - {name: ETCDCTL_CERT, value: /pki/client.crt}
                - {name: ETCDCTL_KEY, value: /pki/client.key}
              resources:
                requests: {cpu: 100m, memory: 256Mi, ephemeral-storage: 1Gi}
                limits: {cpu: "1", memory: 2Gi, ephemeral-storage: 20Gi}
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                # The directory of the metrics may belong to the exporter's user.
                capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
              volumeMounts:
                - {name: ca, mountPath: /pki/ca.crt, readOnly: true}
                - {name: cert, mountPath: /pki/client.crt, readOnly: true}
                - {name: key, mountPath: /pki/client.key, readOnly: true}
                - {name: backups, mountPath: /backups}
                - {name: metrics, mountPath: /metrics}
                - {name: tmp, mountPath: /tmp}
          containers:
            - name: verify
              image: localhost/etcdsnap:0.1.9
              command:
                - etcdsnap
                - verify
                - /backups
                - --max-age=26h
                - --metrics=/metrics/etcdsnap-nightly-verify.prom
                - --metrics-label=backup=nightly
              resources:
                requests: {cpu: 100m, memory: 256Mi, ephemeral-storage: 1Gi}
                limits: {cpu: "1", memory: 2Gi, ephemeral-storage: 20Gi}
              securityContext:
                readOnlyRootFilesystem: true
                allowPrivilegeEscalation: false
                capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
              volumeMounts:
                - {name: backups, mountPath: /backups, readOnly: true}
                - {name: metrics, mountPath: /metrics}
                - {name: tmp, mountPath: /tmp}
          volumes:
            # Single files, because their directory also has the key of the CA.
            - {name: ca, hostPath: {path: /etc/kubernetes/pki/etcd/ca.crt, type: File}}
            - {name: cert, hostPath: {path: /etc/kubernetes/pki/etcd/healthcheck-client.crt, type: File}}
            - {name: key, hostPath: {path: /etc/kubernetes/pki/etcd/healthcheck-client.key, type: File}}
            - {name: backups, hostPath: {path: /var/backups/etcd, type: DirectoryOrCreate}}
            - {name: metrics, hostPath: {path: /var/lib/prometheus/node-exporter, type: DirectoryOrCreate}}
            - {name: tmp, emptyDir: {}}
