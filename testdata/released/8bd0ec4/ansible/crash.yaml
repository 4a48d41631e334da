# Stops every node and compares their data. Starts the intact members if they have quorum, and otherwise recovers on the first node.
- name: Stop every node
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['node', 'stop', '--yes', '-w', 'json'] + node_flags }}"
  register: stopped

- {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ stopped }}"}}

- name: Find the data
  ansible.builtin.stat: {path: "{{ item.value }}", follow: true, get_checksum: false}
  loop: "{{ places | dict2items }}"
  register: found
  vars:
    # If the node has lost its data, what an admin has moved away may still contain writes.
    places:
      snap: "{{ node.oldDirs[0] | default(node.dataDir + '/member') }}/snap"
      wal: "{{ node.oldDirs[0] + '/wal' if node.oldDirs else node.walDir }}"

- name: Choose the paths of the copies on the first node
  ansible.builtin.set_fact:
    parts: "{{ existing | items2dict if inventory_hostname != first else {} }}"
    evidence: "{{ [node.oldDirs[0] | default(node.dataDir) if inventory_hostname == first else copied] if existing else [] }}"
    log_flags: "{{ ['--wal-dir', own_log if inventory_hostname == first else copied + '/member/wal'] if existing else [] }}"
  vars:
    copied: "{{ copies }}/{{ inventory_hostname }}"
    existing: "{{ found.results | selectattr('stat.exists') | map(attribute='item') | list }}"
    own_log: "{{ (found.results | map(attribute='item') | list | items2dict).wal }}"

- name: Copy the data to the first node
  ansible.builtin.import_tasks: copy.yaml

- name: List the inputs
  ansible.builtin.set_fact:
    inputs: >-
      {{ nodes | map('extract', hostvars, 'evidence') | flatten + etcdsnap_backups
      + nodes | map('extract', hostvars, 'log_flags') | flatten + input_flags }}

- name: Compare the members
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['doctor', '-w', 'json'] + inputs | reject('==', '--salvage') | list }}"
  when: inventory_hostname == first
  register: compared
  failed_when: compared.rc > 1 or 'members' not in compared.stdout | from_json
  changed_when: false

- {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ compared }}"}}

- name: Act on the verdict
  vars:
    judged: "{{ hostvars[first].compared.stdout | from_json }}"
    members: "{{ states | rejectattr('oldDirs') | map(attribute='host') | map('extract', hostvars, 'evidence') | flatten }}"
    intact: "{{ judged.members | selectattr('counts') | selectattr('verdict', '==', 'healthy') | selectattr('path', 'in', members) | list }}"
    # A backup or moved data that is newer than the intact members shows that their disks were emptied or set back.
    is_behind: >-
      {{ judged.recovery is mapping and (judged.recovery.rule == 'newer-backup'
      or judged.members | rejectattr('path', 'in', members) | map(attribute='revision') | select | max | default(0)
      > intact | map(attribute='revision') | select | max | default(1)) }}
    has_majority: "{{ judged.quorum is mapping and judged.quorum.majority and intact | length >= judged.quorum.needed and not is_behind }}"
  block:
    - name: Require the nodes of all voting members, and no data loss
      ansible.builtin.assert:
        that:
          - (judged.quorum or {}).voters | default(0) <= (nodes + absent) | length
          - not has_majority or judged.verdict in ['healthy', 'recoverable'] or loss_flags | length > 0
        fail_msg: >-
          {{ judged.summary }}. Every node is stopped, with its data unchanged. On {{ first }}, read
          `etcdsnap doctor {{ inputs | map('quote') | join(' ') }}`. To accept data loss, set etcd_accept_loss=true.
        quiet: true
      run_once: true

    - name: Start the intact members, which have quorum
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['node', 'start', '--yes', '-w', 'json'] + node_flags }}"
      when: has_majority and intact | selectattr('path', 'in', evidence) | list | length > 0
      register: started

    - name: Recover on the first node (data loss needs etcd_accept_loss=true)
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['recover', '--apply', '--yes', '--others-stopped', '-w', 'json'] + inputs + loss_flags + node_flags }}"
      when: not has_majority and inventory_hostname == first
      register: recovered
      # With an accepted loss, the exit code is 1. Only a success has an answer.
      failed_when: recovered.rc > 1 or not recovered.stdout

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ started if recovered is skipped else recovered }}"}}

- name: Examine the nodes
  ansible.builtin.import_tasks: examine.yaml
