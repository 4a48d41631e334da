# Examines a node with a temporary copy of the program, because --check installs none.
- name: Make a place for the program
  ansible.builtin.tempfile: {state: directory, prefix: etcdsnap-playbook.}
  register: borrowed
  check_mode: false
  changed_when: false

- name: Use it there
  check_mode: false
  vars:
    program: "{{ borrowed.path }}/etcdsnap"
  block:
    - name: Copy the program
      ansible.builtin.copy: {src: "{{ local_program }}", dest: "{{ program }}", mode: "0700"}
      changed_when: false

    - name: Examine the node
      ansible.builtin.import_tasks: examine.yaml
  always:
    - name: Remove the program
      ansible.builtin.file: {path: "{{ borrowed.path }}", state: absent}
      changed_when: false
