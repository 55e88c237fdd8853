import { type Command, InvalidArgumentError } from 'commander'
import { usageError, type Io } from '../io.ts'
import { checkUsage, topicName } from '../flags.ts'
import { parseEndpoint } from './endpoint.ts'
import type { ClientFlags } from './flags.ts'
import { clientSettings, type ClientSettings } from './settings.ts'
import { tlsFlags, type TlsFlags } from './tls.ts'

export type LoginFlags = TlsFlags & Pick<ClientFlags, 'username' | 'pwFile' | 'protocolVersion'>

/** Adds the connection flags of commands that take a URL, and choose their own client ids and sessions. */
export function loginFlags(command: Command): Command {
  return tlsFlags(
    command
      .option('-u, --username <name>', 'user name')
      .option('--pw-file <file>', 'read the password from the first line of this file'),
  )
}

/** @throws CliError */
export async function loginSettings(url: string, flags: LoginFlags, { env }: Io): Promise<ClientSettings> {
  const endpoint = checkUsage('the URL is not valid. ', () => parseEndpoint(url))
  // With an id, the settings declare no tool, which the clients of a simulation are not.
  const given = { ...flags, id: '', url: endpoint, keepalive: 60, qos: 0, nodelay: true } as const
  if (given.url.topic !== undefined) throw usageError('the URL must not contain a topic: use --prefix')
  return clientSettings(given, env, { name: 'check', properties: [] })
}

/** Parses the value of --prefix. */
export function topicPrefix(text: string): string {
  if (text.length > 200) throw new InvalidArgumentError('It must be at most 200 characters long.')
  return topicName(text.replace(/\/$/, ''))
}
