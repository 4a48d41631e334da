# Ends the play unless the cluster that already runs has every write in etcd_backups. Members that lost their data may have bootstrapped it.
- name: Choose a member of the running cluster
  ansible.builtin.set_fact:
    witness: "{{ (candidates | selectattr('host', '==', first) | list + candidates)[0].host }}"
  vars:
    candidates: "{{ running | selectattr('state', '==', 'healthy') | list or running }}"
  run_once: true

# Its files need no credentials, but a write can disturb the reading.
- name: Take a snapshot of that member, to compare with etcd_backups
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['save', '--quiet', node.dataDir, '--wal-dir', node.walDir, work + '/running.db'] }}"
  when: inventory_hostname == witness
  register: saved
  until: saved.rc == 0
  retries: 10
  delay: 1

- name: Copy the snapshot to the first node
  ansible.builtin.include_tasks: copy.yaml
  when: witness != first
  vars:
    parts: "{{ {'running.db': work + '/running.db'} if inventory_hostname == witness else {} }}"

- name: Compare the snapshot with the backups
  when: inventory_hostname == first
  vars:
    snapshot: "{{ work if witness == first else copies + '/' + witness + '/member' }}/running.db"
  block:
    - name: Ask doctor about the snapshot and the backups
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['doctor', '-w', 'json', snapshot] + etcdsnap_backups + input_flags | reject('==', '--salvage') | list }}"
      register: compared
      failed_when: compared.rc > 1 or 'members' not in compared.stdout | from_json
      changed_when: false

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ compared }}"}}

- name: Read the current revision of that member
  ansible.builtin.import_tasks: examine.yaml
  when: inventory_hostname == witness

- name: Require that the cluster has every write in the backups
  ansible.builtin.assert:
    that:
      - judged.verdict in ['healthy', 'recoverable'] and best is mapping
      # The WAL of a continuous archive may have followed the cluster past the snapshot.
      - best.revision == taken.revision or (best.entriesApplied > 0 and 1 < taken.revision < best.revision <= hostvars[witness].node.revision)
    fail_msg: >-
      The cluster on {{ witness }} may be missing writes that etcd_backups contain: {{ judged.findings | map(attribute='message') | join('; ') or judged.summary }}.
      No node has rejoined it. To recover from all data, run `etcdsnap node stop` on every node, and repeat this run.
      To restore one backup instead, set etcd_restore. To keep this cluster, set etcd_accept_loss=true.
    quiet: true
  vars:
    judged: "{{ hostvars[first].compared.stdout | from_json }}"
    best: "{{ judged.recovery }}"
    taken: "{{ judged.members | selectattr('path', 'search', '/etcdsnap-playbook/.*running.db$') | first }}"
  run_once: true
