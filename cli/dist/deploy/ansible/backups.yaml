# Ends the play unless the cluster that already runs has every write of the named backups. Members that lost their data may have founded it.
- name: Choose a member of the running cluster
  ansible.builtin.set_fact:
    witness: "{{ (candidates | selectattr('host', '==', first) | list + candidates)[0].host }}"
  vars:
    candidates: "{{ running | selectattr('state', '==', 'healthy') | list or running }}"
  run_once: true

# Its files need no credentials, but a write can disturb the reading.
- name: Take its snapshot; without etcd_backups, none is needed
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['save', '--quiet', node.dataDir, '--wal-dir', node.walDir, work + '/running.db'] }}"
  when: inventory_hostname == witness
  register: saved
  until: saved.rc == 0
  retries: 10
  delay: 1

- name: Copy it to the first node
  ansible.builtin.include_tasks: copy.yaml
  when: witness != first
  vars:
    parts: "{{ {'running.db': work + '/running.db'} if inventory_hostname == witness else {} }}"

- name: Compare it with the backups
  when: inventory_hostname == first
  vars:
    snapshot: "{{ work if witness == first else copies + '/' + witness + '/member' }}/running.db"
  block:
    - name: Ask doctor about both
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['doctor', '-w', 'json', snapshot] + etcdsnap_backups + input_flags | reject('==', '--salvage') | list }}"
      register: compared
      failed_when: compared.rc > 1 or 'members' not in compared.stdout | from_json
      changed_when: false

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ compared }}"}}

- name: Ask how far that member is now
  ansible.builtin.import_tasks: examine.yaml
  when: inventory_hostname == witness

- name: Require that the cluster has all that the backups hold
  ansible.builtin.assert:
    that:
      - judged.verdict in ['healthy', 'recoverable'] and best is mapping
      # The log of a continuous archive may have followed the cluster past the snapshot.
      - best.revision == taken.revision or (best.entriesApplied > 0 and 1 < taken.revision < best.revision <= hostvars[witness].node.revision)
    fail_msg: >-
      The cluster on {{ witness }} may lack writes that etcd_backups hold: {{ judged.findings | map(attribute='message') | join('; ') or judged.summary }}.
      No node has rejoined it. To recover from all data, run `etcdsnap node stop` on every node, and repeat this run.
      etcd_restore chooses a backup, and etcd_accept_loss=true this cluster.
    quiet: true
  vars:
    judged: "{{ hostvars[first].compared.stdout | from_json }}"
    best: "{{ judged.recovery }}"
    taken: "{{ judged.members | selectattr('path', 'search', '/etcdsnap-playbook/.*running.db$') | first }}"
  run_once: true
