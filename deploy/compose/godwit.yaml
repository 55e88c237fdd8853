listeners:
  - url: tcp://0.0.0.0:1883

# Every client must log in. Without "permissions", each user may use all topics.
auth:
  users: /secrets/users.yaml

# Docker cannot publish a port that listens on the loopback address of the container.
admin:
  listen: 0.0.0.0:18083
  # Users of these groups can log in to the dashboard with their passwords.
  groups: { first-user: admin }
allowPublic: true
