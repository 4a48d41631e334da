# Stops every node and compares their data. Starts an intact majority, and otherwise recovers on the first node.
- name: Stop every node
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['node', 'stop', '--yes'] + node_flags }}"

- name: Find the data
  ansible.builtin.stat: {path: "{{ item.value }}", follow: true, get_checksum: false}
  loop: "{{ {'snap': node.dataDir + '/member/snap', 'wal': node.walDir} | dict2items }}"
  register: found

- name: Name its place on the first node
  ansible.builtin.set_fact:
    parts: "{{ existing if inventory_hostname != first else [] }}"
    evidence: "{{ [node.dataDir if inventory_hostname == first else copied] if existing else [] }}"
    log_flags: "{{ ['--wal-dir', node.walDir if inventory_hostname == first else copied + '/member/wal'] if existing else [] }}"
  vars:
    copied: "{{ work }}/copies/{{ inventory_hostname }}"
    existing: "{{ found.results | selectattr('stat.exists') | map(attribute='item') | list }}"

# Two histories must not mix in one directory.
- name: Remove the copies of an earlier attempt
  ansible.builtin.file: {path: "{{ work }}/copies", state: absent}
  when: inventory_hostname == first

- name: Make a private directory on this machine
  ansible.builtin.tempfile: {state: directory, prefix: etcdsnap-playbook.}
  delegate_to: localhost
  become: false
  run_once: true
  register: transit

- name: Copy the data to the first node
  block:
    - name: Pack it
      ansible.builtin.command:
        argv: [tar, --create, --sparse, --dereference, --mode=go=, "--exclude=lost+found", "--file={{ work }}/{{ item.key }}.tar", "--directory={{ item.value }}", .]
        # tar reads no input, so writing the variables to it could break the pipe.
        stdin: ""
      loop: "{{ parts }}"

    - name: Fetch it
      ansible.builtin.fetch:
        src: "{{ work }}/{{ item.key }}.tar"
        dest: &fetched "{{ transit.path }}/{{ inventory_hostname }}-{{ item.key }}.tar"
        flat: true
      loop: "{{ parts }}"

    - name: Make its directories
      ansible.builtin.file:
        path: &place "{{ evidence[0] }}/member/{{ item.key }}"
        state: directory
        mode: "0700"
      delegate_to: "{{ first }}"
      loop: "{{ parts }}"

    - name: Unpack it
      ansible.builtin.unarchive: {src: *fetched, dest: *place, extra_opts: [--no-same-owner]}
      delegate_to: "{{ first }}"
      loop: "{{ parts }}"
  always:
    - name: Remove it from this machine
      ansible.builtin.file: {path: "{{ transit.path }}", state: absent}
      delegate_to: localhost
      become: false
      run_once: true

- name: List the inputs
  ansible.builtin.set_fact:
    inputs: >-
      {{ nodes | map('extract', hostvars, 'evidence') | flatten + etcd_backups | default([])
      + nodes | map('extract', hostvars, 'log_flags') | flatten + input_flags }}

- name: Compare the members
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['doctor', '-w', 'json'] + inputs | reject('==', '--salvage') | list }}"
  when: inventory_hostname == first
  register: compared
  failed_when: compared.rc > 1 or 'members' not in compared.stdout | from_json
  changed_when: false

- name: Act on the verdict
  vars:
    judged: "{{ hostvars[first].compared.stdout | from_json }}"
    intact: "{{ judged.members | selectattr('counts') | selectattr('verdict', '==', 'healthy') | map(attribute='path') | list }}"
    # A backup that is newer than all members shows that their disks were set back.
    has_majority: >-
      {{ judged.quorum is mapping and judged.quorum.majority and intact | length >= judged.quorum.needed
      and (judged.recovery or {}).rule | default('') != 'newer-backup' }}
  block:
    - name: Require the nodes of all voters, and stop at a loss
      ansible.builtin.assert:
        that:
          - (judged.quorum or {}).voters | default(0) <= (nodes + absent) | length
          - not has_majority or judged.verdict in ['healthy', 'recoverable'] or loss_flags | length > 0
        fail_msg: >-
          {{ judged.summary }}. Every node is stopped, with its data unchanged. On {{ first }}, read
          `etcdsnap doctor {{ inputs | map('quote') | join(' ') }}`; etcd_accept_loss=true accepts a loss.
        quiet: true
      run_once: true

    - name: Start the intact majority
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['node', 'start', '--yes'] + node_flags }}"
      when: has_majority and evidence | intersect(intact) | length > 0

    - name: Recover on the first node; a loss needs etcd_accept_loss=true
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['recover', '--apply', '--yes', '--others-stopped', '-w', 'json'] + inputs + loss_flags + node_flags }}"
      when: not has_majority and inventory_hostname == first
      register: recovered
      # With an accepted loss, the exit code is 1. Only a success has an answer.
      failed_when: recovered.rc > 1 or not recovered.stdout

- name: Examine the nodes
  ansible.builtin.import_tasks: examine.yaml
