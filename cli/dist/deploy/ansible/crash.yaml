# Stops every node and compares their data. Starts the intact members if they have quorum, and otherwise recovers on the first node.
- name: Leave out an old dir that a restore on another node has replaced
  when: node.oldDirs and states | map(attribute='restoredAt') | select | select('>=', node.oldDirsWritten) | list | length > 0
  block:
    - name: Name that dir
      ansible.builtin.debug:
        msg: "{{ node.oldDirs[0] }} is left out, because the cluster was restored after its last write at {{ node.oldDirsWritten }}."

    - name: Treat the node as one without data
      ansible.builtin.set_fact:
        node: "{{ node | combine({'oldDirs': []}) }}"

# The recovery reads the old dir instead of the data dir. Without this check, it would refuse only after every node was stopped.
- name: Require consent to give up what the first node has accepted since it lost its data
  ansible.builtin.fail:
    msg: >-
      etcd has bootstrapped a new cluster on {{ first }}, and clients have written to it. Its keys include: {{ node.keysSinceBootstrap | join(' ') }}.
      A recovery of the old cluster gives up those writes. No node was stopped.
      Save a snapshot there with `etcdsnap save` if you need them, and set etcd_accept_loss=true.
  when:
    - inventory_hostname == first and not loss_flags
    - node.oldDirs and node.keysSinceBootstrap is not none
    # If the other members have quorum, the playbook starts them and needs no recovery.
    - 2 * states | selectattr('hasData') | rejectattr('oldDirs') | list | length <= (nodes + absent) | length

- name: Check that a recovery is possible, while etcd still runs
  when: states | selectattr('etcdRuns') | list | length > 0 and (may_differ or etcdsnap_backups | length > 0)
  vars:
    # Copying takes time, so the first node stands for all members of one cluster.
    may_differ: >-
      {{ states | map(attribute='clusterId') | select | unique | list | length > 1 or states | selectattr('hasLeader') | list | length > 0
      or states | selectattr('oldDirs') | list | length > 0 }}
    sample: "{{ [first] if hostvars[first].node.hasData and not may_differ else nodes }}"
  block:
    - name: Compare the data of the running nodes
      ansible.builtin.include_tasks: compare.yaml
      vars: {is_preview: true, compared_nodes: "{{ sample }}"}

    - name: Require data that can be recovered
      ansible.builtin.fail:
        msg: >-
          {{ comparison.summary }}. No node was stopped. List a backup in etcd_backups. Without one, set
          etcd_input_flags=--salvage and etcd_accept_loss=true. If etcd has only disturbed the copies, run `etcdsnap node stop` on every node first.
      when: sample == nodes and not (comparison.recovery or comparison.choices or '--salvage' in input_flags or has_deleted_db)
      run_once: true
      vars:
        # Only the stop copies such a db.
        has_deleted_db: "{{ states | selectattr('servesUnsavedDb') | list | length > 0 }}"

- name: Stop every node
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['node', 'stop', '--yes', '-w', 'json'] + node_flags }}"
  register: stopped

- {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ stopped }}"}}

- name: Compare the data of the stopped nodes
  ansible.builtin.include_tasks: compare.yaml
  vars: {is_preview: false, compared_nodes: "{{ nodes }}"}

- {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ compared }}"}}

- name: Act on the verdict
  vars:
    judged: "{{ comparison }}"
    members: "{{ states | rejectattr('oldDirs') | map(attribute='host') | map('extract', hostvars, 'member_dir') | flatten }}"
    intact: "{{ judged.members | selectattr('counts') | selectattr('verdict', '==', 'healthy') | selectattr('path', 'in', members) | list }}"
    # A backup or moved data that is newer than the intact members shows that their disks were emptied or set back.
    is_behind: >-
      {{ judged.recovery is mapping and (judged.recovery.rule == 'newer-backup'
      or judged.members | rejectattr('path', 'in', members) | map(attribute='revision') | select | max | default(0)
      > intact | map(attribute='revision') | select | max | default(1)) }}
    # Such members cannot find each other, and only a quorum could change the member list.
    have_moved: >-
      {{ (judged.quorum or {}).voters | default(0) > 1
      and states | selectattr('hasData') | map(attribute='listedAddress') | unique | list == ['changed'] }}
    is_chosen: "{{ etcd_keep is defined and judged.choices | length > 1 }}"
    has_majority: >-
      {{ judged.quorum is mapping and judged.quorum.majority and intact | length >= judged.quorum.needed
      and not (is_behind or have_moved or is_chosen) }}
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

    - name: Say that the addresses have changed
      ansible.builtin.debug:
        msg: The addresses of all members have changed, so their data is recovered as a new cluster at the present addresses.
      when: have_moved
      run_once: true

    - name: Start the intact members, which have quorum
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['node', 'start', '--yes', '-w', 'json'] + node_flags }}"
      when: has_majority and intact | selectattr('path', 'in', member_dir) | list | length > 0
      register: started

    - name: Continue with the chosen data on the first node
      ansible.builtin.include_tasks: keep.yaml
      when: is_chosen and inventory_hostname == first

    - name: Choose the bump
      ansible.builtin.import_tasks: bump.yaml
      when: not has_majority and not is_chosen and inventory_hostname == first
      vars:
        source_revision: "{{ (judged.recovery or {}).revision | default(0) }}"

    - name: Recover on the first node (data loss needs etcd_accept_loss=true)
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['recover', '--apply', '--yes', '--others-stopped', '-w', 'json'] + inputs + bump_flags + loss_flags + node_flags }}"
      when: not has_majority and not is_chosen and inventory_hostname == first
      register: recovered
      # With an accepted loss, the exit code is 1. Only a success has an answer.
      failed_when: recovered.rc > 1 or not recovered.stdout

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ started if recovered is skipped else recovered }}"}}

- name: Examine the nodes
  ansible.builtin.import_tasks: examine.yaml
