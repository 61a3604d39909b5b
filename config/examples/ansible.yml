# Installs the directories that `segue init` has written. Each host of the group needs the variable segue_node, such as n1.
#
#   segue init --store 10.0.0.1 --password-file redis.password
#   ansible-playbook -i hosts ansible.yml
- name: Set up Segue
  hosts: redis
  become: true
  tasks:
    - name: Copy the binary
      ansible.builtin.copy:
        src: "{{ lookup('ansible.builtin.pipe', 'command -v segue') }}"
        dest: /usr/bin/segue
        mode: "0755"
      notify: Set up the sidecar
    - name: Copy the config and keys
      ansible.builtin.copy:
        src: segue-nodes/{{ segue_node }}/
        dest: /etc/segue/
        mode: preserve
        force: false
      no_log: true
      notify: Set up the sidecar
  handlers:
    - name: Set up the sidecar
      ansible.builtin.command: sh /etc/segue/set-up.sh
      changed_when: true
