# Copies the data of the nodes in `compared_nodes` to the first node, and sets `comparison` to what doctor says about it and the backups.
# Ends the play if the user must choose between two clusters. With `is_preview`, etcd may still be running.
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
    parts: "{{ existing | items2dict | combine(dict(db_names | zip(dbs))) if inventory_hostname != first else {} }}"
    member_dir: "{{ [node.oldDirs[0] | default(node.dataDir) if inventory_hostname == first else copied] if existing else [] }}"
    db_copies: "{{ dbs if inventory_hostname == first else [copied + '/member/'] | product(db_names) | map('join') | list }}"
    log_flags: "{{ ['--wal-dir', own_log if inventory_hostname == first else copied + '/member/wal'] if existing else [] }}"
  vars:
    is_compared: "{{ inventory_hostname in compared_nodes }}"
    copied: "{{ copies }}/{{ inventory_hostname }}"
    existing: "{{ found.results | selectattr('stat.exists') | map(attribute='item') | list if is_compared else [] }}"
    own_log: "{{ (found.results | map(attribute='item') | list | items2dict).wal }}"
    # A renamed db, or the copy of a deleted one that the stop has just made.
    stop_copy: "{{ [] if is_preview else [(stopped.stdout | from_json).dbCopy] | select | list }}"
    dbs: "{{ node.dbCopies + stop_copy if is_compared else [] }}"
    db_names: "{{ dbs | map('basename') | list }}"

- name: Copy the data to the first node
  ansible.builtin.import_tasks: copy.yaml
  when: compared_nodes != [first]

- name: List the inputs
  ansible.builtin.set_fact:
    evidence: "{{ member_dir + db_copies }}"
    inputs: >-
      {{ nodes | map('extract', hostvars, 'member_dir') | flatten + nodes | map('extract', hostvars, 'db_copies') | flatten
      + etcdsnap_backups + nodes | map('extract', hostvars, 'log_flags') | flatten + input_flags }}

- name: Compare the members
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['doctor', '-w', 'json'] + inputs | reject('==', '--salvage') | list }}"
  when: inventory_hostname == first
  register: compared
  # A write of the running etcd can disturb the reading.
  until: compared.rc <= 1 or not is_preview
  retries: 5
  delay: 1
  failed_when: compared.rc > 1 or 'members' not in compared.stdout | from_json
  changed_when: false

- name: Keep doctor's comparison
  ansible.builtin.set_fact:
    comparison: "{{ hostvars[first].compared.stdout | from_json }}"

- name: Require a choice between clusters
  ansible.builtin.fail:
    msg: >-
      The inputs contradict each other, and cannot be merged. {{ 'No node was stopped' if is_preview else 'Every node is stopped, with its data unchanged' }}.
      Choose the data to keep, which gives up the writes of the others, and add the variables of this run to its command.
      {% for choice in comparison.choices %}
      {% set holders = nodes | map('extract', hostvars) | selectattr('evidence', 'contains', choice.paths[0]) | map(attribute='inventory_hostname') | list -%}
      {% set old_dirs = holders | map('extract', hostvars, ['node', 'oldDirs']) | flatten -%}
      To keep {{ (holders + choice.paths)[0] }} ({{ 'the old dir ' ~ old_dirs[0] ~ ', ' if old_dirs else '' }}revision {{ choice.revision }}, {{ choice['keys'] }} key{{ 's' if choice['keys'] != 1 }}):
      `{{ playbook_command }} -e etcd_keep={{ (holders + choice.paths)[0] | quote }} -e etcd_accept_loss=true`.
      {% endfor %}
  when:
    - comparison.choices | length > 1
    - not loss_flags or not (etcd_keep is defined or (comparison.quorum or {}).majority | default(false))
  run_once: true
  vars:
    playbook_command: >-
      ansible-playbook {{ ['-i'] | product(ansible_inventory_sources | map('quote')) | flatten | join(' ') }}
      -e etcd_hosts={{ etcd_hosts | quote }} {{ (playbook_dir + '/recover.yaml') | quote }}
