// The options of Mosquitto 1.6, 2.0 and 2.1. `npm run docs` writes docs/reference/mosquitto-options.md from this table.

/** `security`: all listeners, or one with `per_listener_settings true`. */
export type OptionScope = 'global' | 'security' | 'listener' | 'bridge'

/**
 * `unsupported`: godwit behaves differently. `restricts`: it would allow more, so the listener is left out. `stops`: it would lose
 * messages or allow more, and leaving out a listener does not help, so it does not start.
 */
type Effect = 'converted' | 'ignored' | 'unsupported' | 'restricts' | 'stops'

/** `neutral` matches the values that ask for nothing that godwit lacks. */
type Row = readonly [options: string, effect: Effect, note: string, neutral?: RegExp]

const off = /^(false|0)$/
const noSetting = 'godwit does not need this setting'

export const optionRows: Readonly<Record<OptionScope, readonly Row[]>> = {
  global: [
    ['include_dir', 'converted', 'its files that end in .conf are read'],
    ['per_listener_settings', 'converted', 'listeners[].auth'],
    ['port bind_address', 'converted', 'listeners[].url'],
    ['persistence retained_persistence', 'converted', 'durability: fsync or memory'],
    ['persistence_location persistence_file', 'converted', 'data and mosquittoDb'],
    ['user', 'converted', 'user'],
    ['log_dest', 'converted', 'logTo'],
    ['log_type', 'converted', 'logLevel'],
    ['global_max_connections', 'converted', 'maxConnections'],
    ['max_packet_size', 'converted', 'limits.packetBytes'],
    ['message_size_limit', 'converted', 'limits.payloadBytes'],
    ['max_inflight_messages', 'converted', 'limits.inflightMessages; 20 if it is not set'],
    ['max_queued_messages', 'converted', 'limits.queueMessages'],
    ['max_queued_bytes', 'converted', 'limits.queueBytes'],
    ['queue_qos0_messages', 'converted', 'queueQos0Messages'],
    ['max_keepalive', 'converted', 'limits.keepAliveSeconds'],
    ['persistent_client_expiration', 'converted', 'limits.sessionExpirySeconds'],
    ['sys_interval', 'converted', 'limits.sysSeconds'],
    ['memory_limit', 'converted', 'memory.limitBytes, with 128 MiB more for the process itself'],
    ['plugin_load plugin_opt_* auth_opt_*', 'converted', 'see plugin'],
    ['pid_file', 'ignored', 'godwit stays in the foreground and writes no such file'],
    [
      'log_facility log_timestamp log_timestamp_format connection_messages websockets_log_level',
      'ignored',
      'godwit has its own log format',
    ],
    ['autosave_interval autosave_on_changes store_clean_interval', 'ignored', 'godwit stores each change immediately'],
    [
      'set_tcp_nodelay websockets_headers_size packet_buffer_size retry_interval retain_expiry_interval auth_plugin_deny_special_chars',
      'ignored',
      noSetting,
    ],
    ['max_inflight_bytes', 'unsupported', 'limits.inflightMessages and limits.unsentBytes apply', /^0$/],
    [
      'upgrade_outgoing_qos',
      'stops',
      'a QoS 0 message is never sent with a higher QoS, so it can be lost; queue_qos0_messages keeps it for offline clients',
      off,
    ],
    [
      'allow_duplicate_messages',
      'unsupported',
      'a client receives a message only once for overlapping subscriptions',
      off,
    ],
    ['check_retain_source', 'stops', 'a retained message stays when its publisher loses the permission', off],
    ['enable_control_api', 'unsupported', 'use the REST API instead of $CONTROL', off],
    ['global_plugin', 'converted', 'as plugin, for all listeners'],
    [
      'global_max_clients',
      'restricts',
      'the number of sessions is not limited; use global_max_connections',
      /^(-1|0)$/,
    ],
    ['clientid_prefixes', 'restricts', 'client IDs cannot be restricted by a prefix'],
    ['retain_available', 'converted', 'listeners[].retainAvailable'],
  ],
  security: [
    ['allow_anonymous', 'converted', 'listeners[].allowAnonymous and trustUserNames'],
    ['password_file', 'converted', 'auth.mosquitto.password_file'],
    ['acl_file', 'converted', 'auth.mosquitto.acl_file and listeners[].acceptDeniedWills'],
    [
      'plugin auth_plugin',
      'converted',
      'auth.mosquitto for the plugins password_file and acl_file, auth.sql for mosquitto-go-auth with ' +
        'PostgreSQL or MySQL, formats for sparkplug_aware. dynamic_security needs an import. Any other ' +
        'causes its listeners to be omitted, and persist_sqlite stops the start',
    ],
    ['auto_id_prefix', 'ignored', 'godwit assigns client IDs in its own format'],
    ['psk_file', 'converted', 'listeners[].tls.psk of the listeners with psk_hint'],
    ['allow_zero_length_clientid', 'converted', 'listeners[].requireClientId'],
  ],
  listener: [
    ['listener protocol socket_domain bind_interface', 'converted', 'listeners[].url'],
    ['listener_allow_anonymous', 'converted', 'listeners[].allowAnonymous and trustUserNames'],
    ['plugin_use', 'converted', 'see plugin'],
    ['max_connections', 'converted', 'listeners[].maxConnections'],
    ['certfile keyfile cafile capath crlfile require_certificate tls_version ciphers', 'converted', 'listeners[].tls'],
    ['use_identity_as_username use_subject_as_username', 'converted', 'auth.certificate, or with psk_hint auth.psk'],
    ['psk_hint', 'converted', 'listeners[].tls.psk'],
    ['max_qos maximum_qos', 'converted', 'listeners[].maxQos'],
    ['use_username_as_clientid', 'converted', 'listeners[].userNameAsClientId'],
    ['websockets_origin', 'converted', 'listeners[].origins'],
    ['enable_proxy_protocol', 'converted', 'listeners[].proxy'],
    ['max_topic_alias max_topic_alias_broker', 'converted', 'limits.topicAliases: the lowest one, for all listeners'],
    ['dhparamfile', 'ignored', "DHE uses a standard group that is as strong as the certificate's key"],
    ['listener_auto_id_prefix', 'ignored', 'godwit assigns client IDs in its own format'],
    ['http_dir', 'unsupported', 'listeners do not serve files'],
    ['disable_client_cert_date_checks', 'unsupported', 'expired certificates are rejected', off],
    ['mount_point', 'restricts', 'a rule in rewrite can mount topics for a user or group, but not for a listener'],
    ['accept_protocol_versions', 'restricts', 'godwit accepts all MQTT versions', /^(?=.*3)(?=.*4).*5/],
    [
      'ciphers_tls1.3',
      'restricts',
      'TLS 1.3 cipher suites are not configurable',
      /^(?=.*128_GCM)(?=.*256_GCM).*CHACHA20/,
    ],
    ['tls_engine tls_engine_kpass_sha1 tls_keyform', 'restricts', 'keys must be PEM files', /^pem$/],
    ['proxy_protocol_v2_require_tls', 'restricts', 'godwit does not check that the proxy used TLS', off],
  ],
  bridge: [
    ['connection', 'converted', 'bridges.NAME'],
    ['address addresses', 'converted', 'url'],
    ['topic', 'converted', 'out, in or both'],
    ['remote_clientid clientid', 'converted', 'clientId'],
    ['remote_username username', 'converted', 'username'],
    ['remote_password password', 'converted', 'password'],
    ['cleansession', 'converted', 'cleanStart'],
    ['keepalive_interval', 'converted', 'keepAliveSeconds'],
    ['notifications notifications_local_only notification_topic', 'converted', 'state and stateTopic'],
    ['round_robin', 'converted', 'roundRobin'],
    ['try_private', 'converted', 'bridgeFlag'],
    ['bridge_protocol_version', 'converted', 'protocol'],
    ['bridge_outgoing_retain', 'converted', 'retain'],
    ['bridge_max_packet_size', 'converted', 'maxPacketBytes'],
    ['bridge_session_expiry_interval', 'converted', 'sessionExpirySeconds'],
    [
      'bridge_cafile bridge_capath bridge_tls_use_os_certs bridge_certfile bridge_keyfile bridge_alpn bridge_insecure',
      'converted',
      'tls',
    ],
    ['local_clientid local_username local_password', 'ignored', 'a bridge does not authenticate to its own broker'],
    ['local_cleansession', 'ignored', 'outgoing messages always wait for the connection', off],
    ['start_type idle_timeout threshold', 'ignored', 'a bridge is always connected', /^automatic$/],
    [
      'restart_timeout bridge_attempt_unsubscribe bridge_reload_type bridge_receive_maximum bridge_max_topic_alias bridge_tcp_keepalive bridge_tcp_user_timeout',
      'ignored',
      noSetting,
    ],
    ['bridge_tls_version', 'stops', 'a bridge accepts TLS 1.2 and 1.3', /^tlsv1(\.[12])?$/],
    ['bridge_ciphers bridge_ciphers_tls1.3', 'stops', "a bridge's cipher suites are not configurable"],
    ['bridge_psk bridge_identity', 'stops', 'a bridge cannot use TLS-PSK'],
    ['bridge_require_ocsp', 'stops', 'OCSP is not supported', off],
    ['bridge_bind_address', 'stops', "the host's routing table determines which address a bridge uses"],
  ],
}

export const confOptions = new Map(
  Object.entries(optionRows).flatMap(([scope, rows]) =>
    rows.flatMap(([names, effect, note, neutral]) =>
      names.split(' ').map((name) => [name, { scope: scope as OptionScope, effect, note, neutral }] as const),
    ),
  ),
)

/** Whether a configuration file is in the format of Mosquitto, by its name and its first option. */
export function isMosquittoConf(name: string, text: string): boolean {
  if (/\.(ya?ml|json)$/i.test(name)) return false
  const first = /^[ \t]*([^#\s].*)/m.exec(text)?.[1] ?? ''
  if (/^([{%-]|["']?\w+["']?\s*:(\s|$))/.test(first)) return false
  return /\.conf$/i.test(name) || confOptions.has(first.split(/\s/, 1)[0]!)
}
