import { MqttError, Reason } from '../../../base/message/reason.ts'

/** Reads the message of SASL PLAIN: `[IDENTITY] NUL USER NUL PASSWORD` (RFC 4616). @throws MqttError */
export function parsePlain(data: Uint8Array): { readonly username: string; readonly password: Buffer } {
  const passwordAt = data.indexOf(0, data.indexOf(0) + 1) + 1
  const [identity, username = ''] = Buffer.from(data.subarray(0, passwordAt)).toString().split('\0')
  if (!isValidUserName(username)) throw malformed('SASL PLAIN has no valid user name')
  if (identity !== '' && identity !== username) throw malformed('an authorization identity is not supported')
  return { username, password: Buffer.from(data.subarray(passwordAt)) }
}

/** Control characters could forge output, and U+FFFD stands for bytes that are not UTF-8. */
export function isValidUserName(name: string): boolean {
  return name !== '' && !/[\p{Cc}\ufffd]/u.test(name)
}

function malformed(why: string): MqttError {
  return new MqttError(Reason.malformedPacket, 'godwit', why)
}
