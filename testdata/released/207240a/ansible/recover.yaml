# Brings a whole etcd cluster back, after a crash or from a chosen backup. ../README.md lists the variables.
#
#   ansible-playbook -i cp1,cp2,cp3 -e etcd_hosts=all recover.yaml
- name: Account for every node
  hosts: "{{ etcd_hosts | mandatory('name the nodes of etcd with -e etcd_hosts=GROUP') }}"
  gather_facts: false
  vars:
    named_off: "{{ etcd_powered_off | default([]) }}"
    powered_off: "{{ named_off.split(',') if named_off is string else named_off }}"
  tasks:
    - name: Call the nodes
      ansible.builtin.ping:
      ignore_unreachable: true
      ignore_errors: true
      register: called

    # A node that is only cut off from here may still take writes.
    - name: Require that each node answers or is powered off
      ansible.builtin.assert:
        that: (inventory_hostname in powered_off) | ternary(called is unreachable, called.ping is defined)
        fail_msg: >-
          {{ inventory_hostname }} {{ 'answers, so it is not powered off' if inventory_hostname in powered_off
          else 'does not answer. Power it off, and name it in etcd_powered_off' }}. Nothing was changed.
        quiet: true
      any_errors_fatal: true

    - name: Sort the nodes
      ansible.builtin.group_by:
        key: "etcdsnap_{{ 'off' if called is unreachable else 'up' }}"
      changed_when: false

- name: Bring the cluster back
  hosts: etcdsnap_up
  gather_facts: false
  any_errors_fatal: true
  environment: "{{ etcd_environment | default({}) }}"
  vars:
    program: /usr/local/bin/etcdsnap
    work: "{{ etcd_work_dir | default('/var/lib/etcdsnap') }}/etcdsnap-playbook"
    nodes: "{{ groups.etcdsnap_up }}"
    absent: "{{ groups.etcdsnap_off | default([]) }}"
    first: "{{ etcd_first | default(nodes[0]) }}"
    node_flags: "{{ etcd_node_flags | default([]) }}"
    input_flags: "{{ etcd_input_flags | default([]) }}"
    loss_flags: "{{ ['--accept-loss'] if etcd_accept_loss | default(false) | bool else [] }}"
    states: "{{ nodes | map('extract', hostvars, 'node') | list }}"
    # A lone member counts only if etcdsnap made its cluster. Otherwise a node that lost its data may have founded it.
    running: "{{ states | selectattr('hasLeader') | selectattr('isTrusted') | list }}"
  tasks:
    - name: Install etcdsnap
      ansible.builtin.copy:
        src: "{{ etcdsnap_program | default(lookup('first_found', ['/usr/local/bin/etcdsnap', '/usr/bin/etcdsnap'], skip=true)) }}"
        dest: "{{ program }}"
        mode: "0755"

    - name: Examine the nodes
      ansible.builtin.import_tasks: examine.yaml

    - name: Require the nodes of all voters, and one cluster at most
      ansible.builtin.assert:
        that:
          - first in nodes
          - (node.voters or 0) <= (nodes + absent) | length
          - running | map(attribute='clusterId') | unique | length <= 1
          - node.state not in ['busy', 'not-mounted', 'disk-full', 'runtime', 'certificate']
        fail_msg: >-
          Nothing was changed. {{ inventory_hostname }} lists {{ node.voters }} voters, and etcd_hosts has {{ (nodes + absent) | length }}
          nodes. doctor says: {{ node.cause }}
        quiet: true

    - name: Finish an interrupted exchange
      ansible.builtin.command:
        argv: "{{ [program] + node.lastExchange.request + node.lastExchange.flags + ['--yes'] + node_flags }}"
      when:
        - node.state == 'unfinished'
        - node.lastExchange.phase != 'planned' and node.lastExchange.goal == 'new-cluster'
      register: finished
      failed_when: finished.rc > 1

    - name: Examine it again
      ansible.builtin.include_tasks: examine.yaml
      when: finished is not skipped

    - name: Make a private directory
      ansible.builtin.file: {path: "{{ work }}", state: directory, mode: "0700"}

    - name: Restore the chosen backup
      ansible.builtin.include_tasks: restore.yaml
      when: etcd_restore is defined

    - name: Start or recover a cluster
      ansible.builtin.include_tasks: crash.yaml
      when: not running

    - name: Choose a member that serves
      ansible.builtin.set_fact:
        endpoint: "{{ running[0].clientUrl }}"

    - name: Compare each node with that cluster
      ansible.builtin.import_tasks: examine.yaml

    - name: Start the members that were only stopped
      ansible.builtin.command:
        argv: "{{ [program, 'node', 'start', '--yes'] + node_flags }}"
      when: node.state in ['stopped', 'down', 'starting']

    - name: Let the other nodes rejoin, one at a time
      ansible.builtin.command: &rejoin
        argv: "{{ [program, 'node', 'rejoin', '--yes', '--endpoints', running | map(attribute='clientUrl') | join(',')] + loss_flags + node_flags }}"
      when: node.state not in ['stopped', 'down', 'starting', 'api-server', 'alarm', 'healthy']
      throttle: 1
      register: rejoined
      failed_when: false

    # etcd adds no member while another one is down, and the first round has removed those.
    - name: Repeat each rejoin that etcd refused
      ansible.builtin.command: *rejoin
      when: rejoined.rc | default(0) != 0
      throttle: 1

    - name: Wait until every node is healthy, in one cluster
      ansible.builtin.command:
        argv: "{{ [program, 'doctor', '-w', 'json'] + node_flags }}"
      register: checked
      until: checked.rc == 0 and (checked.stdout | from_json).clusterId == running[0].clusterId
      retries: 30
      delay: 5
      changed_when: false

    - name: Remove the copies
      ansible.builtin.file: {path: "{{ work }}", state: absent}

    - name: Report
      ansible.builtin.debug:
        msg: >-
          Cluster {{ running[0].clusterId }} runs on {{ nodes | join(', ') }}.
          {% if absent | length > nodes | length %}
          {{ absent | join(' and ') }} must NEVER boot with their old data: they are a majority of the old cluster, and would take writes.
          Move their data dirs away before they reach the network.
          {% elif absent %}
          When {{ absent | join(' or ') }} returns, run `etcdsnap doctor` there.
          {% endif %}
      run_once: true
