name: Bug report
description: Report something that does not work as the manual says.
body:
  - type: markdown
    attributes:
      value: Do not report a vulnerability here. Use "Report a vulnerability" on the Security tab, as `SECURITY.md` describes.
  - type: textarea
    id: problem
    attributes:
      label: What happened, and what did you expect?
      description: Include the steps to reproduce it, the client library and its version, and the relevant settings and log lines. Remove passwords, keys and tokens.
    validations:
      required: true
  - type: input
    id: version
    attributes:
      label: Version and installation
      description: The output of `godwit --version`, the operating system, and how you run godwit (npm and the Node.js version, Debian package, container or library).
    validations:
      required: true
  - type: textarea
    id: doctor
    attributes:
      label: Output of godwit doctor
      description: >-
        Run `godwit doctor` on the broker's machine, with the same flags and environment variables as `godwit start`.
        **Read the output before you paste it.** It can contain paths, addresses, the names of nodes and outputs, and
        the text of alarms and errors, which can name clients, users and topics. If you cannot run it, say why.
      render: text
    validations:
      required: true
  - type: textarea
    id: bundle
    attributes:
      label: Support bundle
      description: >-
        Optionally, attach the file from `godwit doctor --bundle support.json`, which adds the settings and metrics. It
        has no passwords, keys, tokens, topics or messages, and names appear only as hashes. **Do not post the hash
        key** that the command prints.
