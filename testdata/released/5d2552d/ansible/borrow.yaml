# Examines a node with a temporary copy of etcdsnap, because --check does not install it.
- name: Create a temporary directory for etcdsnap
  ansible.builtin.tempfile: {state: directory, prefix: etcdsnap-playbook.}
  register: borrowed
  check_mode: false
  changed_when: false

- name: Run etcdsnap from that directory
  check_mode: false
  vars:
    program: "{{ borrowed.path }}/etcdsnap"
  block:
    - name: Copy etcdsnap
      ansible.builtin.copy: {src: "{{ local_program }}", dest: "{{ program }}", mode: "0700"}
      changed_when: false

    - name: Examine the node
      ansible.builtin.import_tasks: examine.yaml
  always:
    - name: Remove the temporary copy of etcdsnap
      ansible.builtin.file: {path: "{{ borrowed.path }}", state: absent}
      changed_when: false
