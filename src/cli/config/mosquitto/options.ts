import type { ConfLine } from './lines.ts'

// The options of mosquitto.conf(5), version 2.0, that godwit has no setting for.

function byOption<T>(groups: readonly (readonly [options: string, value: T])[]): ReadonlyMap<string, T> {
  return new Map(groups.flatMap(([options, value]) => options.split(' ').map((option) => [option, value] as const)))
}

const ignored = byOption([
  ['user pid_file', 'set this in the service manager'],
  [
    'log_dest log_facility log_timestamp log_timestamp_format log_type connection_messages websockets_log_level',
    'godwit has its own log format and writes no log file; see logLevel',
  ],
  ['autosave_interval autosave_on_changes store_clean_interval', 'godwit stores each change at once'],
  ['persistence_file persistence_location', 'the database of Mosquitto is not read; set data to a new directory'],
  ['set_tcp_nodelay websockets_headers_size dhparamfile retry_interval', 'godwit needs no such setting'],
])

/** Options that can be left out safely: they do not decide who may connect, or which topics a client may use. */
const unsupported = byOption([
  ['max_connections', 'there is no limit for a listener; see rates.connections.atOnce'],
  ['memory_limit', 'see memory.limitBytes, which limits the whole process'],
  ['max_inflight_bytes', 'see limits.inflightMessages and limits.unsentBytes'],
  ['max_topic_alias', 'see limits.topicAliases, which applies to all listeners'],
  ['ciphers ciphers_tls1.3', 'godwit accepts all ciphers with ECDHE and authenticated encryption'],
  ['http_dir', 'listeners serve no files'],
  ['capath', 'put the authorities into one file, and name it with cafile'],
  ['psk_file', 'there is no TLS-PSK'],
  [
    'max_qos upgrade_outgoing_qos queue_qos0_messages allow_duplicate_messages allow_zero_length_clientid auto_id_prefix check_retain_source',
    'godwit has no such setting',
  ],
  [
    'connection address addresses topic cleansession local_cleansession idle_timeout keepalive_interval clientid username password ' +
      'local_clientid local_username local_password remote_clientid remote_username remote_password notifications ' +
      'notifications_local_only notification_topic restart_timeout round_robin start_type threshold try_private bridge_*',
    'godwit opens no bridges; configure the bridge on the other broker',
  ],
  ['auth_opt_* plugin_opt_* auth_plugin_deny_special_chars', 'there are no plugins'],
])

/** `security`: all listeners, or one with `per_listener_settings true`. */
export type OptionScope = 'global' | 'security' | 'listener'

/** Unsupported options without which a listener would allow more than in Mosquitto. */
export const restrictions = byOption<readonly [OptionScope, note: string]>([
  ['plugin auth_plugin', ['security', 'there are no plugins; see auth.http, auth.jwt and permissions']],
  ['clientid_prefixes', ['global', 'client ids cannot be restricted by a prefix']],
  ['retain_available', ['global', 'deny the action retain in permissions instead']],
  ['bind_interface', ['listener', 'name the address of the interface in the listener line instead']],
  ['mount_point', ['listener', 'use tenants to separate topics']],
  ['psk_hint', ['listener', 'there is no TLS-PSK']],
  ['tls_version', ['listener', 'godwit always accepts TLS 1.2 and 1.3']],
  ['tls_engine tls_engine_kpass_sha1 tls_keyform', ['listener', 'keys must be PEM files']],
  ['use_subject_as_username', ['listener', 'see auth.certificate.user for the fields that can be the user name']],
  ['use_username_as_clientid', ['listener', 'clients choose their ids; use %u instead of %c in rules']],
])

/** Values with which an unsupported option asks for nothing that godwit lacks. */
const neutralValues = byOption<readonly string[]>([
  [
    'use_subject_as_username use_username_as_clientid upgrade_outgoing_qos queue_qos0_messages check_retain_source',
    ['false', '0'],
  ],
  ['retain_available allow_zero_length_clientid', ['true', '1']],
  ['memory_limit max_inflight_bytes', ['0']],
  ['max_connections', ['-1']],
  ['max_qos', ['2']],
  ['tls_version', ['tlsv1', 'tlsv1.1', 'tlsv1.2']],
  ['tls_keyform', ['pem']],
])

/** Marks a line that can be dropped without giving any client more access. @returns false for other lines */
export function drop(line: ConfLine): boolean {
  const option = line.option.replace(/^(bridge_|auth_opt_|plugin_opt_).*/, '$1*')
  if (neutralValues.get(option)?.includes(line.word)) line.mark('ignored', 'this value needs no setting')
  else if (ignored.has(option)) line.mark('ignored', ignored.get(option)!)
  else if (unsupported.has(option)) line.mark('unsupported', unsupported.get(option)!)
  else return false
  return true
}
