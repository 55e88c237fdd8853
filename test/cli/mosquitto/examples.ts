// Configurations in the styles of common installations. The test moves their paths and addresses.

export interface Example {
  /** The main file. */
  readonly conf: string
  /** The file in its `include_dir`. */
  readonly included?: string
  /** Who can publish on the first listener; `refused`: the broker does not start. */
  readonly access: 'everybody' | 'users' | 'certificates' | 'nobody' | 'refused'
  /** Texts that the start prints. */
  readonly says?: readonly string[]
}

const debian = `pid_file /run/mosquitto/mosquitto.pid
  persistence true
  persistence_location /var/lib/mosquitto/
  log_dest file /var/log/mosquitto/mosquitto.log
  include_dir /etc/mosquitto/conf.d`
const tls = `certfile /etc/certs/server.crt
  keyfile /etc/certs/server.key`
const docker = `persistence true
  persistence_location /mosquitto/data/
  log_dest stdout`

export const examples: Readonly<Record<string, Example>> = {
  'Debian, as installed': { conf: debian, access: 'everybody', says: ['only this machine', ':1:1: pid_file: ignored'] },
  'Debian, with passwords and an ACL': {
    conf: debian,
    included: `listener 1883
      allow_anonymous false
      password_file /etc/mosquitto/passwd
      acl_file /etc/mosquitto/acl`,
    access: 'users',
  },
  'Debian, with only a listener': { conf: debian, included: 'listener 1883', access: 'nobody', says: ['rejects all'] },
  'Debian, with TLS and WebSocket': {
    conf: debian,
    included: `password_file /etc/mosquitto/passwd
      listener 8883
      ${tls}
      cafile /etc/certs/ca.crt
      tls_version tlsv1.3
      dhparamfile /etc/certs/dh.pem
      listener 8083
      protocol websockets
      ${tls}
      listener 1883 localhost`,
    access: 'users',
  },
  'Debian, Mosquitto 1.6': {
    conf: `port 1883
      max_connections -1
      retry_interval 20
      store_clean_interval 10
      message_size_limit 1048576
      persistent_client_expiration 2m
      password_file /etc/mosquitto/passwd
      ${debian}`,
    access: 'users',
  },
  'Debian, with a Unix socket': {
    conf: `per_listener_settings true\n${debian}`,
    included: `listener 1883
      max_connections 500
      password_file /etc/mosquitto/passwd
      listener 0 /run/mosquitto/mqtt.sock
      allow_anonymous true`,
    access: 'users',
    says: ['mqtt.sock'],
  },
  'Debian, with a missing password file': {
    conf: debian,
    included: 'listener 1883\npassword_file /etc/mosquitto/users',
    access: 'refused',
    says: ['local.conf:2:1: password_file: cannot read'],
  },
  'Debian, with a misspelt option': {
    conf: debian,
    included: 'listener 1883\nallow_anonymus true',
    access: 'refused',
    says: ['local.conf:2:1: allow_anonymus: unknown option, did you mean "allow_anonymous"?'],
  },
  'Docker, without log-in': { conf: 'listener 1883\nallow_anonymous true', access: 'everybody' },
  'Docker, Mosquitto 2.1 with its HTTP API': {
    conf: `listener 1883
      allow_anonymous true
      listener 9883
      protocol http_api
      http_dir /usr/share/mosquitto/dashboard`,
    access: 'everybody',
    says: [':4:1: protocol: the listener on port', 'is omitted'],
  },
  'Docker, with volumes': {
    conf: `${docker}
      log_dest file /mosquitto/log/mosquitto.log
      log_type error
      log_type warning
      listener 1883 0.0.0.0
      listener 9001 0.0.0.0
      protocol websockets
      password_file /mosquitto/config/passwd`,
    access: 'users',
  },
  'Docker, with the file plugins of Mosquitto 2.1': {
    conf: `plugin_load users /usr/lib/mosquitto_password_file.so
      plugin_opt_password_file /mosquitto/config/passwd
      global_plugin /usr/lib/mosquitto_acl_file.so
      plugin_opt_acl_file /etc/mosquitto/acl
      global_max_connections 1000
      listener 1883
      plugin_use users
      listener 1884
      listener_allow_anonymous true`,
    access: 'users',
  },
  'Docker, with SQLite': {
    conf: `persistence_location /mosquitto/data
      global_plugin /usr/lib/mosquitto_persist_sqlite.so
      plugin_opt_sync normal
      listener 1883
      allow_anonymous true`,
    access: 'refused',
    says: ['does not import the SQLite file'],
  },
  'Docker, with dynamic security': {
    conf: `listener 1883
      plugin /usr/lib/mosquitto_dynamic_security.so
      plugin_opt_config_file /mosquitto/data/security.json`,
    access: 'refused',
    says: [':2:1: plugin:', 'use password_file and acl_file'],
  },
  'Home Assistant, in a container': {
    conf: `${docker}
      autosave_interval 300
      max_queued_messages 8192
      listener 1883
      protocol mqtt
      socket_domain ipv4
      allow_anonymous false
      password_file /mosquitto/config/passwd`,
    access: 'users',
  },
  'Home Assistant, add-on': {
    conf: `protocol mqtt
      user root
      log_timestamp_format %Y-%m-%d %H:%M:%S
      auth_plugin /usr/share/mosquitto/go-auth.so
      auth_opt_backends files,http
      allow_anonymous false
      listener 1883
      listener 1884
      protocol websockets`,
    access: 'refused',
    says: [':5:1: auth_opt_backends:', 'use password_file and acl_file'],
  },
  'Home Assistant, with a bridge to a second house': {
    conf: `listener 1883
      allow_anonymous true
      connection summer/house
      address cabin.example:1883 192.0.2.7
      remote_username home
      remote_password bridge secret
      topic zigbee2mqtt/# in 1 cabin/ ""
      topic homeassistant/status out # birth message
      topic "living room/#" both 2`,
    access: 'everybody',
  },
  'OwnTracks, with a recorder': {
    conf: `per_listener_settings true
      persistence true
      persistence_file /var/lib/mosquitto/owntracks.db
      connection_messages true
      log_dest topic
      log_dest stderr
      listener 8883
      ${tls}
      password_file /etc/mosquitto/passwd
      acl_file /etc/mosquitto/acl
      listener 1883 127.0.0.1
      allow_anonymous true`,
    access: 'users',
    says: ['godwit cannot log to topic'],
  },
  'OwnTracks, with client certificates': {
    conf: `password_file /etc/mosquitto/passwd
      listener 8883
      ${tls}
      cafile /etc/certs/ca.crt
      ciphers ECDHE-ECDSA-AES256-GCM-SHA384
      require_certificate true
      use_identity_as_username true
      listener 1883 127.0.0.1`,
    access: 'certificates',
  },
  'OwnTracks, with pre-shared keys': {
    conf: `password_file /etc/mosquitto/passwd
      psk_file /etc/mosquitto/psk
      listener 1883
      listener 8884
      psk_hint tracks`,
    access: 'users',
  },
  'Victron, with a bridge to the portal': {
    conf: `persistence false
      allow_anonymous true
      max_queued_messages 200
      listener 1883
      listener 9001
      protocol websockets
      include_dir /etc/mosquitto/conf.d`,
    included: `connection portal
      address portal.example:443
      cleansession true
      topic N/c0ffee000001/# out
      topic R/c0ffee000001/# in
      topic W/c0ffee000001/# in
      remote_clientid gx_c0ffee000001
      remote_username gx_c0ffee000001
      remote_password bridge secret
      bridge_cafile /etc/certs/ca.crt`,
    access: 'everybody',
  },
  'Victron, read from another broker': {
    conf: `listener 1883
      password_file /etc/mosquitto/passwd
      connection venus
      address venus.local
      bridge_protocol_version mqttv311
      try_private false
      notifications false
      start_type automatic
      restart_timeout 10 60
      topic N/# in 0 victron/
      topic "" out 0 victron/keepalive R/c0ffee000001/keepalive`,
    access: 'users',
  },
  'Victron, with a prefix in place of the QoS': {
    conf: `listener 1883
      allow_anonymous true
      connection venus
      address venus.local
      topic N/# in victron/`,
    access: 'refused',
    says: [':5:1: topic: the QoS must be 0, 1 or 2'],
  },
  'thin-edge, local': {
    conf: `per_listener_settings true\n${debian}`,
    included: `per_listener_settings true
      connection_messages true
      log_type error
      log_type notice
      log_type subscribe
      message_size_limit 268435455
      listener 1883 localhost
      allow_anonymous true
      require_certificate false`,
    access: 'everybody',
  },
  'thin-edge, with child devices': {
    conf: `per_listener_settings true\n${debian}`,
    included: `listener 8883
      allow_anonymous false
      require_certificate true
      use_identity_as_username true
      capath /etc/certs/trusted
      ${tls}
      listener 1883 127.0.0.1
      allow_anonymous true`,
    access: 'certificates',
  },
  'thin-edge, with a bridge to the cloud': {
    conf: `listener 1883 127.0.0.1\nallow_anonymous true\n${debian}`,
    included: `connection edge_to_cloud
      address tenant.example:8883
      bridge_capath /etc/certs/trusted
      bridge_certfile /etc/certs/device.crt
      bridge_keyfile /etc/certs/device.key
      remote_clientid gateway-1
      local_clientid Cloud
      try_private false
      cleansession true
      local_cleansession false
      notifications true
      notifications_local_only true
      notification_topic te/device/main/service/bridge/status/health
      bridge_attempt_unsubscribe false
      keepalive_interval 60
      topic s/us/# out 2 c8y/ ""
      topic s/ds in 2 c8y/ ""
      topic shadow/# both 1 aws/ $aws/things/gateway-1/
      topic twin/res/# in 1 az/ $iothub/`,
    access: 'everybody',
  },
  'thin-edge, with a bridge that needs OCSP': {
    conf: `listener 1883 127.0.0.1
      allow_anonymous true
      connection cloud
      address tenant.example:8883
      bridge_cafile /etc/certs/ca.crt
      bridge_require_ocsp true
      topic # out 1`,
    access: 'refused',
    says: [':6:1: bridge_require_ocsp: OCSP is not supported'],
  },
}
