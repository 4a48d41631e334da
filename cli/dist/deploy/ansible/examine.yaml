# Sets `node` to what doctor says about each node.
- name: Ask doctor
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['doctor', '-w', 'json'] + (['--endpoints', endpoint] if endpoint is defined else []) + node_flags }}"
  register: examined
  failed_when: examined.rc > 1
  changed_when: false
  check_mode: false

- {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ examined }}"}}

- name: Keep doctor's answer
  ansible.builtin.set_fact:
    node: >-
      {{ {'unasked': [], 'silentVoters': [], 'oldDirs': [], 'unreachablePeers': []} | combine(said, {
        'host': inventory_hostname,
        'files': none,
        'isTrusted': (said.voters or 0) > 1 or is_ours or (nodes + absent) | length == 1,
        'wantsStart': (said.command or '') is match('etcdsnap node start'),
        'wantsRejoin': (said.command or '') is match('etcdsnap node rejoin')}) }}
  vars:
    said: "{{ examined.stdout | from_json }}"
    is_ours: "{{ said.lastExchange is mapping and said.lastExchange.goal == 'new-cluster' and said.lastExchange.clusterId == said.clusterId }}"
