listeners:
  - url: tcp://0.0.0.0:1883

# Every client must authenticate.
auth:
  users: /secrets/users.yaml

# The ACL rules are in the built-in database: see "godwit acl ls". In a new installation, the groups
# first-user and admins may use all topics, and other users those under devices/NAME.
permissions: stored

# Docker cannot publish a port that listens on the container's loopback address.
admin:
  listen: 0.0.0.0:18083
  allowPublic: true
  # Members of these groups can log in to the dashboard with their passwords.
  groups: { first-user: admin }
