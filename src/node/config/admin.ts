import type { Scope } from '../../admin/api/scopes.ts'
import { type AdminAddress, defaultAdminPort } from './admin-listen.ts'
import type { ParsedFile, ProblemPlace } from './file.ts'
import { besideFile } from './files.ts'
import { type HostPort, hostPortText } from '../../base/util/host-port.ts'
import { isLoopback } from './listener.ts'
import type { Overrides } from './overrides.ts'
import type { Problem } from './problem.ts'

export interface AdminConfig extends AdminAddress {
  /** The address is configured. If not, another port is used when this one is taken. */
  readonly chosen: boolean
  /** Undefined: `admin-token` in the data directory. */
  readonly tokenFile: string | undefined
  /** Replaces `tokenFile` for the test broker, which has no files. */
  readonly secret?: string
  /** The address of the dashboard behind a proxy. It ends with a slash. */
  readonly publicUrl?: string
  /** Further tokens. */
  readonly tokens?: readonly { readonly file: string; readonly scope: Scope }[]
}

export const adminAllowPublic = 'admin: { allowPublic: true } or GODWIT_ADMIN_ALLOW_PUBLIC=true'

const defaultAddress: HostPort = { host: '127.0.0.1', port: defaultAdminPort }

interface AdminInput {
  readonly flags: Overrides['admin']
  readonly env: Overrides['admin']
  readonly file: ParsedFile | undefined
  /** The top-level setting. */
  readonly allowPublic: boolean
  /** There is a data directory for the token. */
  readonly onDisk: boolean
  /** Open it without any configuration. */
  readonly byDefault: boolean
}

/** @returns undefined when it is turned off. Adds mistakes to `problems`. */
export function adminListener(given: AdminInput, problems: Problem[]): AdminConfig | undefined {
  const { flags, env, file, allowPublic, onDisk, byDefault } = given
  const inFile = file?.values.admin
  const tokenFile =
    env.tokenFile ?? (file && inFile?.tokenFile !== undefined ? besideFile(file.source, inFile.tokenFile) : undefined)
  const tokens = (inFile?.tokens ?? []).map(({ file: name, scope }) => ({
    file: besideFile(file!.source, name),
    scope,
  }))
  const publicUrl = env.publicUrl ?? inFile?.publicUrl
  const more = { ...(tokens.length > 0 && { tokens }), ...(publicUrl !== undefined && { publicUrl }) }
  const address = flags.listen ?? env.listen ?? inFile?.listen
  if (address === 'off') return undefined
  const keepsToken = onDisk || tokenFile !== undefined
  if (address === undefined)
    return byDefault && keepsToken ? { ...defaultAddress, chosen: false, tokenFile, ...more } : undefined
  const place = placeOf(given)
  if (!keepsToken)
    problems.push({
      ...place,
      message:
        'the REST API keeps its API token in the data directory, but there is none with durability memory. ' +
        'Set a token file with GODWIT_ADMIN_TOKEN_FILE or admin.tokenFile, or choose durability os or fsync',
    })
  if (!allowPublic && needsAllowPublic(given))
    problems.push({
      ...place,
      message: `${hostPortText(address)} is open to other machines, and the API token would cross the network unencrypted. To open it only to your local network, use ${lanText(address)} instead. To open it to everyone: ${adminAllowPublic}`,
    })
  return { ...address, chosen: true, tokenFile, ...more }
}

/** Whether the REST API is open to all machines, and `admin.allowPublic` does not allow that. */
export function needsAllowPublic({ flags, env, file }: Pick<AdminInput, 'flags' | 'env' | 'file'>): boolean {
  const inFile = file?.values.admin
  const address = flags.listen ?? env.listen ?? inFile?.listen ?? 'off'
  return address !== 'off' && !address.lan && !isLoopback(address.host) && !(env.allowPublic ?? inFile?.allowPublic)
}

function lanText({ port }: HostPort): string {
  return port === defaultAdminPort ? 'lan' : `lan:${port}`
}

function placeOf({ flags, env, file }: AdminInput): ProblemPlace {
  if (flags.listen !== undefined) return { source: '--admin' }
  if (env.listen !== undefined) return { source: 'GODWIT_ADMIN_LISTEN' }
  return file!.where(['admin', 'listen'])
}
