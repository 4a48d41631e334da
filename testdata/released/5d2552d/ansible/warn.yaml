# Shows the warnings and losses in `result`, which a command has registered. Ansible itself prints only the output of a failure.
- name: Show the warnings
  ansible.builtin.debug: {msg: "{{ sentences }}"}
  when: result.stdout is defined and sentences | length > 0
  vars:
    answer: "{{ (result.stdout or '{}') | from_json }}"
    printed: '{{ result.stderr | regex_replace("\n +", " ") | regex_findall("(?m)^warning: (.*)") }}'
    sentences: >-
      {{ (printed + answer.warnings | default([]) + answer.losses | default([]) + [answer.task | default('')]
      + answer.findings | default([]) | rejectattr('severity', '==', 'note') | map(attribute='message') | list) | select | unique | list }}
