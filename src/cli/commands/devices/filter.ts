import { type Command, InvalidArgumentError, Option } from 'commander'
import { ambiguityOf, conditionTexts, parseCondition } from '../../../admin/api/attribute-conditions.ts'
import type { DeviceFilter } from '../../../admin/api/devices.ts'
import { authenticationMethods, deviceStates } from '../../../fleet/devices/states.ts'
import { type AdminFlags, AdminRefusal } from '../../support/admin/client.ts'
import { duration, onlyOnce, repeatedly } from '../../support/flags.ts'

/** The filters that have a flag of the same name and value. */
type SameFilters = Pick<
  DeviceFilter,
  'state' | 'id' | 'user' | 'group' | 'authentication' | 'oldPassword' | 'certificateExpiring' | 'drifted' | 'change'
>

/** Flags that select devices. */
export interface FilterFlags extends AdminFlags, SameFilters {
  readonly connected?: true
  readonly disconnected?: true
  readonly silentFor?: number
  readonly reportedWithin?: number
  readonly certificateExpiresWithin?: number
  readonly stuck?: true
  readonly where?: readonly string[]
}

/** The flags for what a device is, as opposed to what it has done. */
export function descriptionFlags(command: Command): Command {
  return command
    .option('--id <pattern>', "device ID; * stands for any characters: 'meter-*'", onlyOnce)
    .option('--user <pattern>', 'user name; * stands for any characters', onlyOnce)
    .option('--group <name>', 'group of the user', onlyOnce)
    .option('--tenant <name>', "tenant of the devices; '' selects those without one", onlyOnce)
    .option(
      '--where <name=value>',
      'attribute that must match, or with != must not; * stands for any characters; < <= > >= compare versions (firmware<v1.10), ' +
        'or decimal numbers (volts<+3.25); can be repeated',
      repeatedly(condition),
    )
}

export function filterFlags(command: Command): Command {
  return descriptionFlags(command)
    .addOption(new Option('--state <state>', 'only devices in this state').choices(deviceStates))
    .option('--connected', 'only connected devices')
    .addOption(new Option('--disconnected', 'only devices that are not connected').conflicts('connected'))
    .option(
      '--silent-for <time>',
      'only devices that have not published for at least this long, such as 12h or 30d',
      duration(),
    )
    .option('--reported-within <time>', 'only devices that have published within this time', duration())
    .addOption(
      new Option(
        '--authentication <method>',
        'only devices whose last connection used this authentication method',
      ).choices(authenticationMethods),
    )
    .option('--old-password', "only devices that still use their user's old password")
    .option('--certificate-expiring', 'only devices counted by the device-certificates alarm')
    .option(
      '--certificate-expires-within <time>',
      'only devices whose last certificate expires within this time, or has expired',
      duration(),
    )
    .option('--drifted', 'only devices that have not reported their desired values')
    .option('--stuck', 'only devices that have not reported their desired values despite retries')
    .option('--change <id>', 'only devices that get a desired value from this change')
}

/** As the admin API takes it. A comma belongs to the value, unless another condition follows it. */
export function condition(text: string): string {
  if (!/^[^=]+[=<>]/.test(text))
    throw new InvalidArgumentError(
      'Expected NAME=VALUE or NAME!=VALUE, such as firmware=1.2, or a comparison in quotes, such as "firmware<v1.10".',
    )
  const where = text.replace(/\\[\\,]?|,(?![^,]*=|\s*[^,<>\s][^,<>]*[<>]\s*([vV+-]?\d|,|$))/g, (found) =>
    found.length === 2 ? found : `\\${found}`,
  )
  // A broker of 0.9.0 would compare versions.
  for (const parsed of conditionTexts(where).map(parseCondition)) {
    const ambiguity = parsed && ambiguityOf(parsed)
    if (ambiguity) throw new InvalidArgumentError(`${ambiguity}.`)
  }
  return where
}

export function filterOf(flags: FilterFlags): DeviceFilter {
  const { state, id, user, group, tenant, authentication, oldPassword, certificateExpiring, drifted, change } = flags
  const same = { state, id, user, group, tenant, authentication, oldPassword, certificateExpiring, drifted, change }
  return {
    ...same,
    connected: flags.disconnected ? false : flags.connected,
    silentSeconds: flags.silentFor,
    reportedSeconds: flags.reportedWithin,
    certificateExpiresSeconds: flags.certificateExpiresWithin,
    desired: flags.stuck && 'stuck',
    where: flags.where?.join(','),
  }
}

/** What the conditions with an empty value select. A variable of the shell that is not set gives such a value. */
export function emptyValueWarnings(flags: FilterFlags): string[] {
  const ofOwners = (['user', 'group', 'tenant'] as const)
    .filter((flag) => flags[flag] === '')
    .map((flag) => `the value of --${flag} is empty, which selects the devices without a ${flag}`)
  const conditions = (flags.where ?? []).flatMap(conditionTexts)
  const ofAttributes = conditions.flatMap((text) => {
    const { name, operator, value } = parseCondition(text) ?? {}
    if (value !== '' || (operator !== '=' && operator !== '!=')) return []
    const which = operator === '!=' ? 'with any value of' : 'without'
    return `the value in --where ${text.trim()} is empty, which selects the devices ${which} the attribute ${name}`
  })
  return [...ofOwners, ...ofAttributes]
}

/** The message of a refusal. For an id that several devices have, it names the flags that choose one. */
export function withChoiceFlags({ message, body }: AdminRefusal): string {
  const { chooseBy = [] } = body as { chooseBy?: readonly string[] }
  const flags = ['user', 'tenant'].filter((field) => chooseBy.includes(field)).map((field) => `--${field}`)
  return flags.length === 0 ? message : `${message}; use ${flags.join(' and ')}`
}

/** @throws CliError */
export function explainChoice(error: unknown): never {
  if (error instanceof AdminRefusal) error.message = withChoiceFlags(error)
  throw error
}
