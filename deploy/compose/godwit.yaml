listeners:
  - url: tcp://0.0.0.0:1883

# Every client must authenticate. Without "permissions", every user can access all topics.
auth:
  users: /secrets/users.yaml

# Docker cannot publish a port that listens on the container's loopback address.
admin:
  listen: 0.0.0.0:18083
  # Members of these groups can log in to the dashboard with their passwords.
  groups: { first-user: admin }
allowPublic: true
