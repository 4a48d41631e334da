# Sets `bump_flags`, which raise data at `source_revision` above the revision of every node. If no node has reached that
# revision, their data is lost, so the flags stay empty and etcdsnap takes a revision from the clock.
- name: Choose a revision bump that exceeds every node
  ansible.builtin.set_fact:
    bump_flags: >-
      {{ ['--bump-revision', ((gap | int + unit * 3 // 2 - 1) // unit * unit) | string]
      if gap | int >= 0 and not input_flags | select('match', '--bump-revision') | list else [] }}
  vars:
    unit: 1000000000
    dirs: "{{ states + states | map(attribute='otherDirs') | flatten }}"
    gap: "{{ dirs | map(attribute='revision') | select | max | default(0) - source_revision | int }}"
