listeners:
  - url: tcp://0.0.0.0:1883

# Every client must authenticate. Without "permissions", every user can access all topics.
auth:
  users: /secrets/users.yaml

cluster:
  directory: /secrets/cluster
  listen: 0.0.0.0:7001
  join: ['a:7001', 'b:7001', 'c:7001']

replica:
  url: postgres://godwit@postgres:5432/godwit
  passwordFile: /secrets/replica-password

# Prometheus connects from another container.
admin:
  listen: 0.0.0.0:18083
  tokens:
    - { file: /secrets/metrics-token, scope: metrics }
allowPublic: true
