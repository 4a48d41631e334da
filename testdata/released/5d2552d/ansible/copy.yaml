# Copies the `parts` of each node, a mapping of names to paths, to `copies/NODE/member` in the first node's work dir.
# With privileges, `fetch` sends a file as one answer in base64, which takes minutes. So the user who logs in gets the tar.
- name: Ask who logs in, and whether that user can reach the tar
  ansible.builtin.shell: test -x {{ outbox | dirname | quote }} && id -u || true
  # Unlike the keyword, the variable overrides the inventory.
  vars: {ansible_become: false}
  when: parts | length > 0
  register: login
  changed_when: false

# A lookup never calls sudo, whatever the variables say.
- name: Make a private directory on this machine
  ansible.builtin.set_fact:
    transit: "{{ lookup('pipe', 'mktemp -d ' + (lookup('env', 'TMPDIR') or '/tmp') | quote + '/etcdsnap-playbook.XXXXXXXX') }}"
  run_once: true

# A failure ends the play only below, after the secrets are removed from this machine.
- name: Copy the data to the first node
  ignore_errors: true
  ignore_unreachable: true
  vars:
    fetched_tar: "{{ transit }}/{{ inventory_hostname }}.tar"
  block:
    # Diverged timelines must not mix in one directory, so the copies of an earlier attempt go first.
    - name: Create a tar file of the data
      ansible.builtin.shell:
        chdir: "{{ work }}"
        cmd: |
          set -e
          umask 077
          outbox={{ outbox | quote }} member=links/{{ inventory_hostname | quote }}/member
          rm -rf copies links "$outbox"
          mkdir -p copies "$member"
          {% if parts %}
          {% for name, path in parts.items() %}
          ln -s {{ path | quote }} "$member/{{ name }}"
          {% endfor %}
          mkdir "$outbox"
          tar --create --sparse --dereference --mode=go= --exclude=lost+found --file="$outbox/data.tar" --directory=links . \
            {{ '|| [ $? = 1 ] # A running etcd changes its files.' if is_preview | default(false) else '|| exit' }}
          chown {{ login.stdout | int }} "$outbox/data.tar" "$outbox"
          {% endif %}
      register: packed

    - name: Fetch the tar file
      ansible.builtin.fetch: &fetch {src: "{{ outbox }}/data.tar", dest: "{{ fetched_tar }}", flat: true}
      vars: {ansible_become: false}
      when: parts | length > 0 and packed.rc | default(1) == 0 and login.stdout != ''
      register: fetched

    - name: Fetch the tar file as root (slow), because the login user cannot reach it
      ansible.builtin.fetch: *fetch
      when: parts | length > 0 and packed.rc | default(1) == 0 and login.stdout == ''
      register: fetched_as_root

    - name: Extract the tar file on the first node
      ansible.builtin.unarchive: {src: "{{ fetched_tar }}", dest: "{{ copies }}", extra_opts: [--no-same-owner]}
      delegate_to: "{{ first }}"
      when: "[fetched, fetched_as_root] | select('changed') | reject('failed') | list | length > 0"
      register: unpacked

- name: Remove the tar files from this machine
  ansible.builtin.set_fact:
    transit: "{{ lookup('pipe', 'rm -r ' + transit | quote) }}"
  run_once: true

- name: Require that all data was copied
  ansible.builtin.assert:
    that: packed.rc | default(1) == 0 and (parts | length == 0 or (unpacked is changed and unpacked is not failed))
    fail_msg: The data of {{ inventory_hostname }} was not copied. No data has changed. Fix the error above, and repeat the run.
    quiet: true
