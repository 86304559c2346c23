name: Bug
description: Something does not work as the manual says. For a vulnerability, see SECURITY.md.
labels: [bug]
body:
  - type: textarea
    id: what
    attributes:
      label: What you did, what you expected, and what happened
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of sudo rootctl doctor
      description: On a member, and on the device if one cannot connect. It has IP addresses, but no secrets.
      render: text
    validations:
      required: true
  - type: textarea
    id: versions
    attributes:
      label: Versions
      description: rootctl version, and zerotier-cli -v on the devices
      render: text
    validations:
      required: true
  - type: textarea
    id: log
    attributes:
      label: Log of that time
      description: journalctl -u rootd
      render: text
