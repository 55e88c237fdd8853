import { type IncomingMessage, request } from 'node:http'
import { Command } from 'commander'
import { type ApiCall, type ApiRoute, httpRequestOf } from '../../../admin/api/index.ts'
import { withoutBrackets } from '../../../base/util/host-port.ts'
import { parseJson } from '../../../base/util/attempt.ts'
import { readAdminUrl, readToken, tokenFileOf } from '../../../base/platform/files/admin-files.ts'
import { readWhole } from '../../../base/platform/files/read-whole.ts'
import { anyOf, locatingOption } from '../config-option.ts'
import { adminAddress, readContexts, withContext } from '../../commands/context/file.ts'
import { dataFault, userFault } from '../errors.ts'
import { dataDirectory, dataHelp, type CommonFlags } from '../flags.ts'
import { CliError, Exit, type Io } from '../io.ts'
import { escapeControls } from '../text.ts'

/** Also the flags that select the admin listener. */
export interface AdminFlags extends CommonFlags {
  readonly admin?: string
  readonly tokenFile?: string
  readonly context?: string
}

/**
 * A command that uses the admin API of a node.
 * @param hasOwnC it gives `-c` another meaning
 * @param alternative says why no configuration file is read
 */
export function adminCommand(name: string, description: string, hasOwnC = false, alternative = otherNode): Command {
  const config = locatingOption(alternative).conflicts('context')
  return new Command(name)
    .description(description)
    .addOption(hasOwnC ? config.withoutShort() : config)
    .option('--data <directory>', dataHelp)
    .option('--admin <host:port>', "the node's REST API address, if its data directory is not on this machine")
    .option(
      '--token-file <file>',
      'API token file (default: GODWIT_ADMIN_TOKEN_FILE, or else admin-token in the data directory)',
    )
    .option('--context <name>', 'node context saved with godwit context add (default: GODWIT_CONTEXT)')
}

export function otherNode(flags: Readonly<Record<string, unknown>>, env: Io['env']): string | undefined {
  const given = anyOf('--data', '--admin', '--context', 'GODWIT_DATA', 'GODWIT_CONTEXT')(flags, env)
  return given ?? (readContexts(env).current === undefined ? undefined : 'a current context')
}

/** A request that the node refused. */
export class AdminRefusal extends CliError {
  constructor(
    exit: Exit,
    readonly error: string,
    message: string,
    /** The whole response. */
    readonly body: object = {},
  ) {
    super(exit, message)
  }
}

/** Default time limit for an answer. */
const timeoutMs = 15_000

/** Enough for the status of a cluster with a thousand nodes. */
const maxAnswerBytes = 16 * 1024 * 1024

/** Client of a node's admin API. */
export class AdminClient {
  readonly #url: URL
  readonly #token: string

  private constructor(url: URL, token: string) {
    this.#url = url
    this.#token = token
  }

  /** @throws CliError when the node or its token cannot be found */
  static async of(given: AdminFlags, env: Io['env']): Promise<AdminClient> {
    const flags = withContext(given, env)
    const data = dataDirectory(flags.data, env)
    const tokenFile = flags.tokenFile ?? (env['GODWIT_ADMIN_TOKEN_FILE'] || tokenFileOf(data))
    const hasConfig = Boolean(flags.config ?? env['GODWIT_CONFIG'])
    const url =
      flags.admin === undefined
        ? await urlOfDataDirectory(data, hasConfig)
        : new URL(`http://${adminAddress(flags.admin)}`)
    try {
      return new AdminClient(url, readToken(tokenFile))
    } catch (error) {
      throw userFault(error) ?? error
    }
  }

  get origin(): string {
    return this.#url.origin
  }

  /** @param limitMs time limit; Infinity for none @throws AdminRefusal */
  readonly call = async <Input extends object, Answer>(
    route: ApiRoute<Input, Answer>,
    input: NoInfer<Input>,
    limitMs = timeoutMs,
  ): Promise<Answer> => {
    const { status, text } = await this.#send(route, input, limitMs)
    return this.#parse(status, text)
  }

  /** `call` with another time limit. */
  within(limitMs: number): ApiCall {
    return (route, input) => this.call(route, input, limitMs)
  }

  /** Gets an answer that is not JSON. */
  async text<Input extends object>(route: ApiRoute<Input, string>, input: NoInfer<Input>): Promise<string> {
    const { status, text } = await this.#send(route, input, timeoutMs)
    return status === 200 ? text : this.#parse(status, text)
  }

  /** @throws AdminRefusal */
  #parse<T>(status: number, text: string): T {
    const value = parseJson(text)
    if (value === undefined)
      throw new CliError(Exit.failure, `the server at ${this.#url.origin} is not a godwit REST API`)
    const answer = Object(value) as { readonly error?: unknown; readonly detail?: unknown }
    if (status === 200) return answer as T
    const { error, detail } = answer
    const code = typeof error === 'string' ? error : String(status)
    const why = typeof detail === 'string' ? detail : `it responded with ${status}`
    throw new AdminRefusal(code === 'not-accepted' ? Exit.refused : exitOf(status), code, escapeControls(why), answer)
  }

  async #send(route: ApiRoute, input: object, limitMs: number): Promise<{ status: number; text: string }> {
    const { target: path, body } = httpRequestOf(route, input)
    const { host, hostname, port, origin } = this.#url
    const json = body && JSON.stringify(body)
    const headers = {
      host,
      authorization: `Bearer ${this.#token}`,
      ...(json !== undefined && { 'content-type': 'application/json', 'content-length': Buffer.byteLength(json) }),
    }
    const signal = Number.isFinite(limitMs) ? AbortSignal.timeout(limitMs) : undefined
    const options = { host: withoutBrackets(hostname), port, method: route.method, path, headers, agent: false, signal }
    try {
      const response = await new Promise<IncomingMessage>((resolve, reject) =>
        request(options, resolve).on('error', reject).end(json),
      )
      const bytes = await readWhole(response, maxAnswerBytes, () => new Error('its response is too large'))
      return { status: response.statusCode ?? 0, text: bytes.toString() }
    } catch (error) {
      if (signal?.aborted) throw new CliError(Exit.timeout, `timed out waiting for a response from ${origin}`)
      throw new CliError(Exit.failure, failureText(origin, error as Error))
    }
  }
}

/** A single request to the node that the flags select. */
export async function callAdmin<Input extends object, Answer>(
  flags: AdminFlags,
  io: Io,
  route: ApiRoute<Input, Answer>,
  input: NoInfer<Input>,
): Promise<Answer> {
  return (await AdminClient.of(flags, io.env)).call(route, input)
}

function failureText(origin: string, { code, message }: Error & { code?: string }): string {
  if (code === 'ECONNREFUSED') return `nothing is listening at ${origin}: is the node running?`
  if (code === 'ECONNRESET') return `${origin} closed the connection without responding: the node may have stopped`
  return `${origin}: ${message}`
}

async function urlOfDataDirectory(data: string, hasConfig: boolean): Promise<URL> {
  const text = await readAdminUrl(data).catch((error: unknown) => {
    throw dataFault(data, error) ?? error
  })
  const url = text?.startsWith('http://') && URL.canParse(text) ? new URL(text) : undefined
  const advice = hasConfig
    ? 'if it was started with --data or GODWIT_DATA, specify that directory with --data, or as data in the configuration'
    : 'specify its configuration with --config, its directory with --data, or its address with --admin'
  if (!url)
    throw new CliError(
      Exit.failure,
      `no node with a REST API is running on ${data}: ${advice}; a node started with --admin off has no REST API`,
    )
  // A listener on all addresses also accepts connections on loopback.
  if (url.hostname === '0.0.0.0') url.hostname = '127.0.0.1'
  if (url.hostname === '[::]') url.hostname = '[::1]'
  return url
}

function exitOf(status: number): Exit {
  if (status === 404) return Exit.notFound
  return status >= 500 ? Exit.failure : Exit.refused
}
