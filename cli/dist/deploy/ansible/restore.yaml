# Restores the backup on the first node, unless an interrupted run with the same variables has done so.
- name: Note the cluster from before the first attempt
  ansible.builtin.copy:
    content: "{{ node.clusterId | string }}"
    dest: &note "{{ work }}/before-{{ [etcd_restore, input_flags] | to_json | hash('sha256') }}"
    mode: "0600"
    force: false

- name: Read that note
  ansible.builtin.slurp: {src: *note}
  register: before

- name: Decide whether the backup is restored
  ansible.builtin.set_fact:
    is_restored: >-
      {{ there.lastExchange is mapping and there.lastExchange.request[:1] == ['restore'] and there.lastExchange.clusterId == there.clusterId
      and there.clusterId != hostvars[first].before.content | b64decode }}
  vars:
    there: "{{ hostvars[first].node }}"

- name: Replace the cluster
  when: not is_restored
  block:
    - name: Verify the backup while everything still runs
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['restore', etcd_restore, '--dry-run', '--data-dir', node.dataDir + '/etcdsnap-check', '-w', 'json'] + input_flags }}"
      when: inventory_hostname == first
      register: verified
      failed_when: verified.rc != 0 and not (loss_flags and verified.stdout)
      changed_when: false

    - name: Stop every node
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['node', 'stop', '--yes', '-w', 'json'] + node_flags }}"
      register: stopped

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ stopped }}"}}

    - name: Choose the bump
      ansible.builtin.import_tasks: bump.yaml
      when: inventory_hostname == first
      vars:
        source_revision: "{{ (verified.stdout | from_json).revision - (verified.stdout | from_json).bumpRevision }}"

    - name: Restore on the first node
      ansible.builtin.command:
        argv: >-
          {{ etcdsnap_command + ['restore', etcd_restore, '--apply', '--yes', '--others-stopped', '-w', 'json']
          + bump_flags + input_flags + loss_flags + node_flags }}
      when: inventory_hostname == first
      register: restored
      # With an accepted loss, the exit code is 1. Only a success has an answer.
      failed_when: restored.rc > 1 or not restored.stdout

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ restored }}"}}

    - name: Examine the nodes
      ansible.builtin.import_tasks: examine.yaml
