# A Pod of its own, because `kubeadm upgrade` removes a sidecar from the manifest of etcd.
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: etcdsnap-archiver
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: etcdsnap, app.kubernetes.io/component: archiver}
  template:
    metadata:
      labels: {app.kubernetes.io/name: etcdsnap, app.kubernetes.io/component: archiver}
    spec:
      hostNetwork: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      nodeSelector: {node-role.kubernetes.io/control-plane: ""}
      # etcd runs whatever taints its node has.
      tolerations:
        - {operator: Exists}
      securityContext:
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: archive
          image: localhost/etcdsnap:0.1.9
          command:
            - etcdsnap
            - archive
            - /var/lib/etcd
            - $(PREFIX)/archive
            - --standby
            - --encrypt=$(RECIPIENT)
            - --keep=7d
            - --listen-metrics=127.0.0.1:2479
            - --metrics=/metrics/etcdsnap-archiver.prom
            - --metrics-label=backup=archive
          # It is read-only, so a destination that is relative by mistake fails.
          workingDir: /
          envFrom:
            - secretRef: {name: etcdsnap-bucket}
          env:
            # Named here too, so that the Pod does not start without them.
            - {name: PREFIX, valueFrom: {secretKeyRef: {name: etcdsnap-bucket, key: PREFIX}}}
            - {name: RECIPIENT, valueFrom: {secretKeyRef: {name: etcdsnap-bucket, key: RECIPIENT}}}
            - {name: ETCDCTL_ENDPOINTS, value: "https://127.0.0.1:2379"}
            - {name: ETCDCTL_CACERT, value: /pki/ca.crt}
            - {name: ETCDCTL_CERT, value: /pki/client.crt}
            - {name: ETCDCTL_KEY, value: /pki/client.key}
          readinessProbe:
            httpGet: {host: 127.0.0.1, port: 2479, path: /health}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 50m, memory: 256Mi, ephemeral-storage: 1Gi}
            limits: {cpu: "1", memory: 2Gi, ephemeral-storage: 20Gi}
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            # The data dir and the directory of the metrics may belong to other users.
            capabilities: {drop: [ALL], add: [DAC_OVERRIDE]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd, readOnly: true}
            - {name: ca, mountPath: /pki/ca.crt, readOnly: true}
            - {name: cert, mountPath: /pki/client.crt, readOnly: true}
            - {name: key, mountPath: /pki/client.key, readOnly: true}
            - {name: store-ca, mountPath: /store-ca, readOnly: true}
            - {name: metrics, mountPath: /metrics}
            - {name: tmp, mountPath: /tmp}
      volumes:
        - {name: data, hostPath: {path: /var/lib/etcd, type: Directory}}
        # Single files, because their directory also has the key of the CA.
        - {name: ca, hostPath: {path: /etc/kubernetes/pki/etcd/ca.crt, type: File}}
        - {name: cert, hostPath: {path: /etc/kubernetes/pki/etcd/healthcheck-client.crt, type: File}}
        - {name: key, hostPath: {path: /etc/kubernetes/pki/etcd/healthcheck-client.key, type: File}}
        - {name: store-ca, configMap: {name: etcdsnap-store-ca, optional: true}}
        - {name: metrics, hostPath: {path: /var/lib/prometheus/node-exporter, type: DirectoryOrCreate}}
        - {name: tmp, emptyDir: {}}
