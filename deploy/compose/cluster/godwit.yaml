listeners:
  - url: tcp://0.0.0.0:1883

# Every client must authenticate.
auth:
  users: /secrets/users.yaml

# The ACL rules are in the built-in database: see "godwit acl ls". In a new installation, the group
# admins may use all topics, and other users those under devices/NAME.
permissions: stored

cluster:
  directory: /secrets/cluster
  listen: 0.0.0.0:7001
  join: ['a:7001', 'b:7001', 'c:7001']

replica:
  # The database is reachable only on this project's private network, and has no certificate.
  url: postgres://godwit@postgres:5432/godwit?sslmode=disable
  passwordFile: /secrets/replica-password

# Prometheus connects from another container.
admin:
  listen: 0.0.0.0:18083
  allowPublic: true
  tokens:
    - { file: /secrets/metrics-token, scope: metrics }
