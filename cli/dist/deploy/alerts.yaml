# Rules for Prometheus. The labels `cluster` and `backup` tell one backup from another. A CronJob runs on any control plane node, and
# leaves its metrics on each, so most rules ask for the newest run of all nodes.
groups:
  - name: etcdsnap
    rules:
      - alert: EtcdBackupFailed
        expr: etcdsnap_save_success == 0 and topk by (cluster, backup) (1, etcdsnap_save_last_run_timestamp_seconds)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: The last run of the etcd backup {{ $labels.backup }} failed. Its log has the reason.

      # It looks back, so that it also fires if the metrics have gone with their node. A time in the future is not fresh.
      - alert: EtcdBackupOld
        expr: |
          max by (cluster, backup) (last_over_time(etcdsnap_save_last_success_timestamp_seconds[7d]))
          unless on (cluster, backup)
          (time() - last_over_time(etcdsnap_save_last_success_timestamp_seconds[26h]) < 26 * 3600) > -3600
        labels: {severity: critical}
        annotations:
          summary: The etcd backup {{ $labels.backup }} has not succeeded in the last 26 hours.

      - alert: EtcdBackupNeverSucceeded
        expr: |
          max by (cluster, backup) (etcdsnap_save_success)
          unless on (cluster, backup) last_over_time(etcdsnap_save_last_success_timestamp_seconds[7d])
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: The etcd backup {{ $labels.backup }} runs, but has never saved a snapshot.

      # Prometheus cannot know which backups you expect. For several, repeat this rule with the labels of each.
      - alert: EtcdBackupNeverRan
        expr: absent(etcdsnap_save_success)
        for: 26h
        labels: {severity: critical}
        annotations:
          summary: No etcd backup reports metrics. Either the backup does not start, or the node exporter does not read its metrics directory.

      # These backups stay until somebody removes them, so the next two rules fire for two days after their number has risen.
      - alert: EtcdBackupRevisionFell
        expr: |
          etcdsnap_save_revision_falls > 0
          unless etcdsnap_save_revision_falls <= last_over_time(etcdsnap_save_revision_falls[7d] offset 2d)
        labels: {severity: critical}
        annotations:
          summary: The revision in the etcd backup {{ $labels.backup }} went backwards, as when etcd starts empty. The backup's log shows the last backup before that.

      - alert: EtcdBackupUncounted
        expr: |
          etcdsnap_save_uncounted_backups > 0
          unless etcdsnap_save_uncounted_backups <= last_over_time(etcdsnap_save_uncounted_backups[7d] offset 2d)
        labels: {severity: warning}
        annotations:
          summary: The etcd backup {{ $labels.backup }} has new files that it does not prune. Its log lists them, and says why.

      # Deletions raise the revision, so pruning does not notice them. Other nodes keep reporting their older runs, which do not count.
      - alert: EtcdBackupKeysFell
        expr: |
          max by (cluster, backup) (etcdsnap_save_keys and topk by (cluster, backup) (1, etcdsnap_save_last_success_timestamp_seconds))
          < (
            max_over_time(
              max by (cluster, backup) (etcdsnap_save_keys and topk by (cluster, backup) (1, etcdsnap_save_last_success_timestamp_seconds))[2d:10m]
            ) >= 20
          ) / 2
        labels: {severity: warning}
        annotations:
          summary: The etcd backup {{ $labels.backup }} has lost more than half of its keys in two days. If that is a mistake, copy an earlier backup before it is pruned.

      # Each node has its own backup directory, so a later run on another node does not end this alert.
      - alert: EtcdBackupDamaged
        expr: etcdsnap_verify_damaged_backups > 0
        labels: {severity: critical}
        annotations:
          summary: The etcd backup {{ $labels.backup }} has damaged files. `etcdsnap verify` lists them.

      - alert: EtcdBackupCheckFailed
        expr: |
          etcdsnap_verify_success == 0 and topk by (cluster, backup) (1, etcdsnap_verify_last_run_timestamp_seconds)
          unless etcdsnap_verify_damaged_backups > 0
        labels: {severity: warning}
        annotations:
          summary: The last check of the etcd backup {{ $labels.backup }} found it old, unreadable or unable to boot.

      # It also fires if the metrics of `verify` have vanished, or if a backup that is two days old never had any.
      - alert: EtcdBackupCheckOld
        expr: |
          max by (cluster, backup) (
            last_over_time(etcdsnap_verify_last_run_timestamp_seconds[7d])
            or last_over_time(etcdsnap_save_last_success_timestamp_seconds[5d] offset 50h)
          )
          unless on (cluster, backup)
          (time() - last_over_time(etcdsnap_verify_last_run_timestamp_seconds[50h]) <= 50 * 3600) > -3600
        labels: {severity: warning}
        annotations:
          summary: No run of `etcdsnap verify` has reported on the etcd backup {{ $labels.backup }} for two days.

      # A dead archiver leaves a file with a small lag, so the rule goes by the newest point in time.
      - alert: EtcdArchiveLagging
        expr: |
          count by (cluster, backup) (last_over_time(etcdsnap_archive_writer[7d]))
          unless on (cluster, backup) abs(time() - etcdsnap_archive_newest_timestamp_seconds) < 300
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The continuous etcd archive {{ $labels.backup }} is missing the last five minutes or more.

      - alert: EtcdArchiveMismatch
        expr: etcdsnap_archive_mismatches > 0
        labels: {severity: critical}
        annotations:
          summary: The HashKV of the continuous etcd archive {{ $labels.backup }} differs from that of its member.

      - alert: EtcdArchiveGap
        expr: |
          max by (cluster, backup) (etcdsnap_archive_gaps)
          > max by (cluster, backup) (last_over_time(etcdsnap_archive_gaps[7d] offset 6h))
        labels: {severity: warning}
        annotations:
          summary: The continuous etcd archive {{ $labels.backup }} has a gap, because the archiver had to start over. `etcdsnap info` shows where.

      - alert: EtcdArchiveClockStepped
        expr: etcdsnap_archive_clock_steps > 0 unless etcdsnap_archive_clock_steps == etcdsnap_archive_clock_steps offset 6h
        labels: {severity: warning}
        annotations:
          summary: The clock of {{ $labels.instance }} has jumped, so some times in the continuous etcd archive may be wrong.
