# Sets `node` to what doctor says about each node.
- name: Ask doctor
  ansible.builtin.command:
    argv: "{{ [program, 'doctor', '-w', 'json'] + (['--endpoints', endpoint] if endpoint is defined else []) + node_flags }}"
  register: examined
  failed_when: examined.rc > 1
  changed_when: false

- name: Keep its answer
  ansible.builtin.set_fact:
    node: "{{ said | combine({'files': none, 'isTrusted': (said.voters or 0) > 1 or is_ours or (nodes + absent) | length == 1}) }}"
  vars:
    said: "{{ examined.stdout | from_json }}"
    is_ours: "{{ said.lastExchange is mapping and said.lastExchange.goal == 'new-cluster' and said.lastExchange.clusterId == said.clusterId }}"
