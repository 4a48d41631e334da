# Brings a whole etcd cluster back, after a crash or from a chosen backup. ../README.md lists the variables.
#
#   ansible-playbook -i cp1,cp2,cp3 -e etcd_hosts=all recover.yaml
- name: Check that every node is reachable or powered off
  hosts: "{{ etcd_hosts | mandatory('name the nodes of etcd with -e etcd_hosts=GROUP') }}"
  gather_facts: false
  tasks:
    # `-e NAME=VALUE` always gives a string. Commas separate its names or paths, and spaces its flags.
    - name: Read the list variables
      ansible.builtin.set_fact:
        "etcdsnap_{{ item.key }}": >-
          {{ (given or []) if given is not string else given | from_yaml if given.startswith('[')
          else given.split(item.value) | map('trim') | select | list }}
      vars:
        given: "{{ query('vars', 'etcd_' + item.key, default=[])[0] }}"
      loop: &lists "{{ {'powered_off': ',', 'backups': ',', 'input_flags': ' ', 'node_flags': ' '} | dict2items }}"
      loop_control: {label: "etcd_{{ item.key }}"}
      any_errors_fatal: true

    - name: Require that each list variable is a list
      ansible.builtin.fail:
        msg: etcd_{{ item.key }} must be a list or a string. Nothing was changed.
      when: value is string or value is mapping or value is not sequence
      vars:
        value: "{{ query('vars', 'etcdsnap_' + item.key)[0] }}"
      loop: *lists
      loop_control: {label: "etcd_{{ item.key }}"}
      any_errors_fatal: true

    - name: Ping the nodes
      ansible.builtin.ping:
      ignore_unreachable: true
      ignore_errors: true
      register: called

    # A node that is only cut off from here may still take writes.
    - name: Require that each node answers or is powered off
      ansible.builtin.assert:
        that: (inventory_hostname in etcdsnap_powered_off) | ternary(called is unreachable, called.ping is defined)
        fail_msg: >-
          {{ inventory_hostname }} {{ 'answers, so it is not powered off' if inventory_hostname in etcdsnap_powered_off
          else 'does not answer. Power it off, and list it in etcd_powered_off' if called is unreachable
          else 'answers, but Ansible cannot work there: see the error above, and check sudo and the version of Python' }}. Nothing was changed.
        quiet: true
      any_errors_fatal: true

    # A group has its hosts in the order in which their tasks happened to end.
    - name: Keep the order of the inventory
      ansible.builtin.set_fact:
        etcdsnap_order: "{{ ansible_play_hosts_all }}"

    - name: Sort the nodes
      ansible.builtin.group_by:
        key: "etcdsnap_{{ 'off' if called is unreachable else 'up' }}"
      changed_when: false

- name: Bring the cluster back
  hosts: etcdsnap_up
  gather_facts: false
  any_errors_fatal: true
  # The variables contain secrets, so they go through standard input. Ansible would put an `environment` on the command lines of ssh, sudo and sh.
  module_defaults:
    ansible.builtin.command:
      stdin: >-
        {% for name, value in (etcd_environment | default({})).items() %}export {{ (name ~ '=' ~ value) | quote }}; {% endfor %}:
  vars:
    # Otherwise each node logs that input.
    ansible_no_target_syslog: true
    local_program: "{{ etcdsnap_program | default(lookup('first_found', ['/usr/local/bin/etcdsnap', '/usr/bin/etcdsnap'], skip=true)) }}"
    program: "{{ etcdsnap_bin_dir | default('/usr/local/bin') }}/etcdsnap"
    etcdsnap_command: [/bin/sh, -c, 'eval "$(cat)" && exec "$0" "$@"', "{{ program }}"]
    work: "{{ etcd_work_dir | default('/var/lib/etcdsnap') }}/etcdsnap-playbook"
    copies: "{{ hostvars[first].etcd_work_dir | default('/var/lib/etcdsnap') }}/etcdsnap-playbook/copies"
    outbox: "{{ etcd_work_dir | default('/var/lib') }}/etcdsnap-outbox"
    nodes: "{{ etcdsnap_order | select('in', groups.etcdsnap_up) | list }}"
    absent: "{{ groups.etcdsnap_off | default([]) }}"
    first: "{{ etcd_first | default(nodes[0]) }}"
    node_flags: "{{ etcdsnap_node_flags }}"
    input_flags: "{{ etcdsnap_input_flags }}"
    loss_flags: "{{ ['--accept-loss'] if etcd_accept_loss | default(false) | bool else [] }}"
    states: "{{ nodes | map('extract', hostvars, 'node') | list }}"
    # A lone member counts only if etcdsnap made its cluster. Otherwise a node that lost its data may have bootstrapped it.
    running: "{{ states | selectattr('hasLeader') | selectattr('isTrusted') | list }}"
    starts: >-
      {{ node.state in ['stopped', 'down', 'starting'] or (node.state in ['api-server', 'unfinished', 'no-data'] and node.wantsStart)
      or (node.state == 'unfinished' and node.lastExchange.phase == 'planned' and node.lastExchange.goal != 'rejoin') }}
    rejoins: >-
      {{ (node.state in ['no-data', 'damaged', 'left-behind', 'learner'] and not node.wantsStart)
      or (node.state in ['alarm', 'unfinished'] and node.wantsRejoin)
      or (node.state == 'two-clusters' and not (node.hasLeader and node.isTrusted)) }}
  tasks:
    - name: Install etcdsnap
      ansible.builtin.copy: {src: "{{ local_program }}", dest: "{{ program }}", mode: "0755"}
      register: installed

    - name: Examine the nodes
      ansible.builtin.import_tasks: examine.yaml
      when: not (ansible_check_mode and installed is changed)

    - name: Examine the nodes that do not have etcdsnap yet
      ansible.builtin.include_tasks: borrow.yaml
      when: ansible_check_mode and installed is changed

    - name: Require an answer for every voting member, and one cluster at most
      ansible.builtin.fail:
        msg: "Nothing was changed. {{ obstacles | trim }} doctor says: {{ node.cause }}"
      when: (obstacles or '') | trim != ''
      vars:
        # A firewall may hide a member from the others, although its own node could ask it.
        answered: "{{ (states | selectattr('hasLeader') | list + states | rejectattr('unasked') | list) | map(attribute='clientUrl') | list }}"
        strangers: "{{ node.silentVoters | difference(states | map(attribute='name') | list) }}"
        # These machines have answered Ansible at their listed addresses, so only the network or the settings keep them from this node.
        present: "{{ states | selectattr('hasData') | selectattr('listedAddress', '==', 'current') | map(attribute='name') | list }}"
        obstacles: >-
          {% if first not in nodes %}etcd_first is not a node that answers. {% endif -%}
          {% if (node.voters or 0) > (nodes + absent) | length -%}
          {{ inventory_hostname }} lists {{ node.voters }} voting members, but etcd_hosts has {{ (nodes + absent) | length }} nodes.
          {% elif node.silentVoters and strangers | length > absent | length and (etcd_restore is defined or not running) -%}
          {{ strangers | join(' and ') }} may still be running: list each machine in etcd_hosts, and in etcd_powered_off if it is off.
          {% endif -%}
          {% for member in node.unasked if member.url not in answered -%}
          {{ member.url }} is running, but could not be queried: {{ member.why }}. Pass credentials in etcd_node_flags or etcd_environment.
          {% endfor -%}
          {% for peer in (node.unreachablePeers | selectattr('name', 'in', present) | list)[:1] if not running and etcd_restore is not defined -%}
          No recovery can help, because {{ peer.cause }}: {{ peer.task }}.
          {% endfor -%}
          {% if etcd_restore is not defined and (running | map(attribute='clusterId') | unique | length > 1
          or (running and node.state == 'two-clusters' and not loss_flags)) -%}
          There are two clusters: run `etcdsnap node stop` on the nodes of the wrong one. After that, etcd_accept_loss=true gives up its writes.
          {% endif -%}
          {% if node.state in ['busy', 'not-mounted', 'disk-full', 'runtime', 'certificate', 'unknown'] %}This node needs attention first.{% endif %}

    - name: Say what a run would do
      ansible.builtin.debug:
        msg: >-
          {{ node.state | replace('majority', 'quorum') | upper }}: {{ node.cause }}. A run would
          {{ 'finish that command first' if node.state == 'unfinished'
          else 'stop every node, and restore ' + etcd_restore if etcd_restore is defined
          else 'stop every node, and start or recover a cluster' if not running
          else 'start this node' if starts else 'let this node rejoin' if rejoins or not node.isTrusted else 'leave this node alone' }}.
      when: ansible_check_mode

    - name: Stop here in check mode
      ansible.builtin.meta: end_play
      when: ansible_check_mode

    - name: Finish an interrupted command
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + request + ['--yes', '-w', 'json'] + node_flags }}"
      vars:
        request: "{{ ['node', 'start'] if node.wantsStart and ' --from' not in node.command else node.lastExchange.request + node.lastExchange.flags }}"
      when:
        - node.state == 'unfinished'
        - node.wantsStart or (node.lastExchange.phase != 'planned' and node.lastExchange.goal == 'new-cluster')
      register: finished
      failed_when: finished.rc > 1

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ finished }}"}}

    - name: Examine the node again
      ansible.builtin.include_tasks: examine.yaml
      when: finished is not skipped

    - name: Make a private directory
      ansible.builtin.shell: mkdir -p {{ outbox | dirname | quote }} && umask 077 && mkdir -p {{ work | quote }} && chmod 700 {{ work | quote }}

    - name: Compare a running cluster with the backups
      ansible.builtin.include_tasks: backups.yaml
      when: etcdsnap_backups | length > 0 and etcd_restore is not defined and not loss_flags and running | length > 0

    - name: Restore the chosen backup
      ansible.builtin.include_tasks: restore.yaml
      when: etcd_restore is defined

    - name: Start or recover a cluster
      ansible.builtin.include_tasks: crash.yaml
      when: not running

    - name: Require a leader
      ansible.builtin.fail:
        msg: >-
          The members that were started have no leader.
          {{ 'Check the network between their peer ports' if states | selectattr('listedAddress', '==', 'current') | list
          else "No node has the address under which the cluster lists it. Put the new addresses into etcd's settings and certificates" }},
          and repeat the run.
      when: not running
      run_once: true

    - name: Choose a member that serves
      ansible.builtin.set_fact:
        endpoint: "{{ running[0].clientUrl }}"
      failed_when: running | map(attribute='clusterId') | unique | length != 1

    - name: Compare each node with that cluster
      ansible.builtin.import_tasks: examine.yaml

    # A member with a deleted db still serves until it restarts, so the quorum may depend on it.
    - name: Start the members that were only stopped
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['node', 'start', '--yes', '-w', 'json'] + (loss_flags if is_emptied else []) + node_flags }}"
      vars:
        is_emptied: "{{ node.state == 'two-clusters' and node.hasLeader and node.isTrusted }}"
      when: starts | bool or (is_emptied and loss_flags | length > 0)
      throttle: 1
      register: started

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ started }}"}}

    - name: Let the other nodes rejoin, one at a time
      ansible.builtin.command: &rejoin
        argv: "{{ etcdsnap_command + ['node', 'rejoin', '--yes', '-w', 'json', '--endpoints', running | map(attribute='clientUrl') | join(',')] + loss_flags + node_flags }}"
      when: rejoins | bool
      throttle: 1
      register: rejoined
      failed_when: false

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ rejoined }}"}}

    # etcd does not add a member while another one is down. The first round has removed the members that were down.
    - name: Repeat each rejoin that etcd refused
      ansible.builtin.command: *rejoin
      when: rejoined.rc | default(0) != 0
      throttle: 1
      register: repeated

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ repeated }}"}}

    - name: Wait until every node is healthy, in one cluster
      ansible.builtin.command:
        argv: "{{ etcdsnap_command + ['doctor', '-w', 'json'] + node_flags }}"
      register: checked
      # Waiting does not help a node that needs a person, or that is cut off from the others.
      until: >-
        checked.rc == 0 or (checked.rc == 1 and (node.state == 'no-majority' or checked.attempts > 1)
        and ((checked.stdout | from_json).state == 'no-majority' or (checked.stdout | from_json).command is none))
      failed_when: checked.rc > 1
      retries: 30
      delay: 5
      changed_when: false

    - {ansible.builtin.import_tasks: warn.yaml, vars: {result: "{{ checked }}"}}

    - name: Require that every node is healthy, in one cluster
      ansible.builtin.fail:
        msg: >-
          The cluster serves at {{ endpoint }}, but without {{ inventory_hostname }}, where doctor says: {{ said.cause }}.
          {{ 'Check the network between them.' if said.state == 'no-majority' else 'Run `etcdsnap doctor` there.' }}
      when: checked.rc != 0 or said.clusterId != running[0].clusterId
      vars:
        said: "{{ checked.stdout | from_json }}"

    - name: Remove the copies
      ansible.builtin.shell: rm -rf {{ work | quote }} {{ outbox | quote }}

    - name: Report
      ansible.builtin.debug:
        msg: >-
          Cluster {{ running[0].clusterId }} runs on {{ nodes | join(', ') }}.
          {% if absent | length > nodes | length %}
          {{ absent | join(' and ') }} must NEVER boot with their old data: they form a quorum of the old cluster, and would accept writes.
          Move their data dirs away before they reach the network.
          {% elif absent %}
          When {{ absent | join(' or ') }} returns, run `etcdsnap doctor` there.
          {% endif %}
      run_once: true
