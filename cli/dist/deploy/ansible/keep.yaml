# Gives the first node the state that etcd_keep selects. It goes through a snapshot, because `recover --apply` also reads the node's own data.
- name: Find the state that etcd_keep selects
  ansible.builtin.set_fact:
    kept_paths: >-
      {% set named = hostvars[etcd_keep].evidence if etcd_keep in nodes else [etcd_keep] -%}
      {% set matching = [] -%}
      {% for choice in comparison.choices if choice.paths | intersect(named) %}{{ matching.append(choice.paths) or '' }}{% endfor -%}
      {{ matching[0] if matching | length == 1 else [] }}

- name: Require that it selects one state
  ansible.builtin.fail:
    msg: etcd_keep={{ etcd_keep }} does not select one of the states. Every node is stopped, with its data unchanged. Run the playbook without it to list them.
  when: not kept_paths

- name: Write that state as a snapshot
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['recover', '--output', work + '/chosen.db', '-w', 'json'] + kept_paths + kept_log_flags + input_flags }}"
  vars:
    kept_log_flags: >-
      {% set flags = [] -%}
      {% for path in kept_paths %}{% for host in nodes if path in hostvars[host].member_dir -%}
      {{ flags.extend(hostvars[host].log_flags) or '' }}{% endfor %}{% endfor -%}
      {{ flags }}
  register: written
  failed_when: written.rc > 1 or not written.stdout

- name: Choose the bump
  ansible.builtin.import_tasks: bump.yaml
  vars:
    source_revision: "{{ (written.stdout | from_json).revision }}"

- name: Restore that snapshot
  ansible.builtin.command:
    argv: "{{ etcdsnap_command + ['restore', work + '/chosen.db', '--apply', '--yes', '--others-stopped', '-w', 'json'] + bump_flags + loss_flags + node_flags }}"
  register: kept
  failed_when: kept.rc > 1 or not kept.stdout

- {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ kept }}"}}
