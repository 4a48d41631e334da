apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcdsnap-backup
  namespace: kube-system
spec:
  jobTemplate:
    spec:
      template:
        spec:
          containers:
            - name: save
              command:
                - etcdsnap
                - save
                - $(PREFIX)/nightly/
                - --encrypt=$(RECIPIENT)
                - --keep-within=3d
                - --keep-daily=7
                - --keep-weekly=4
                - --metrics=/metrics/etcdsnap-bucket.prom
                - --metrics-label=backup=bucket
              envFrom:
                - secretRef: {name: etcdsnap-bucket}
              env:
                # Named here too, so that the Pod does not start without them.
                - {name: PREFIX, valueFrom: {secretKeyRef: {name: etcdsnap-bucket, key: PREFIX}}}
                - {name: RECIPIENT, valueFrom: {secretKeyRef: {name: etcdsnap-bucket, key: RECIPIENT}}}
              volumeMounts:
                - {mountPath: /backups, $patch: delete}
                - {name: store-ca, mountPath: /store-ca, readOnly: true}
          volumes:
            - {name: backups, $patch: delete}
            - {name: store-ca, configMap: {name: etcdsnap-store-ca, optional: true}}
