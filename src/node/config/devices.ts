import { z } from 'zod'
import { durationWithUnit } from '../../admin/api/fields.ts'
import { DeviceTopic, maxDeviceTopics, nameLevel, nameLevels } from '../../fleet/devices/gateways/device-topic.ts'
import { desiredLimits } from '../../fleet/devices/desired-status.ts'
import { attributeReader } from '../../fleet/devices/payload-attributes.ts'
import { typeNameOf } from '../../fleet/devices/reported-types.ts'
import { rowText } from '../../fleet/devices/row.ts'
import type { DeviceSettings, GroupSettings, PayloadAttribute } from '../../fleet/devices/settings.ts'
import { attributeLimits } from '../../fleet/devices/states.ts'
import { compileExpression } from '../../payloads/expressions/expression.ts'
import { type FormatRule, Formats } from '../../payloads/formats/formats.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { desiredMessageSchema, desiredMessagesOf } from './desired.ts'
import { expression } from './expression.ts'
import type { ParsedFile } from './file.ts'
import { outputFilter } from './outputs/entry.ts'
import type { Problem } from './problem.ts'
import { flag, mapErrors, nonEmptyText, object } from './schema-parts.ts'

export interface DevicesConfig extends DeviceSettings {
  /** With their expressions, which the nodes of a cluster compare. */
  readonly attributes: readonly (PayloadAttribute & { readonly source: string })[]
}

const identifyBy = z.enum(['client', 'user'], 'must be client or user')
const silentAfter = durationWithUnit(1)

const groupSchema = object(
  {
    silentAfter: silentAfter
      .optional()
      .describe('Overrides `devices.silentAfter`. For a device in several such groups, the longest time applies.'),
    identifyBy: identifyBy.optional().describe('Replaces `devices.identifyBy`.'),
    listed: flag
      .optional()
      .describe("`false` excludes the group's clients, such as people and backends, from the device registry."),
    bridge: flag
      .optional()
      .describe(
        '`true` marks bridges that do not identify themselves as such, so that their PUBACK does not confirm a command.',
      ),
  },
  'a map with silentAfter, identifyBy, listed or bridge',
)

const attributeSchema = object(
  {
    filter: outputFilter.describe(
      'Topic filter for the messages that contain the value. It applies within each tenant.',
    ),
    value: expression.describe(
      'Expression for the value, such as `payload.fw`, or `text` for the whole payload. Payloads over 64 KiB and values over 256 characters are ignored.',
    ),
  },
  'a map with filter and value',
)

/** A check instead of a transformation, so that a union shows its message. */
const topicPattern = z.string('must be a topic like zigbee2mqtt/%d').superRefine((text, context) => {
  const filter = text.replaceAll(nameLevels, nameLevel)
  const fault = outputFilter.safeParse(filter).error?.issues[0]?.message ?? placeholderFault(text)
  if (fault !== undefined) context.addIssue({ code: 'custom', message: fault })
})

function placeholderFault(pattern: string): string | undefined {
  const levels = pattern.split('/')
  if (pattern.split(nameLevel).length !== 2 || !(levels.includes(nameLevel) || levels.includes(nameLevels)))
    return (
      'must contain %d exactly once, as the whole level that names the device, as in zigbee2mqtt/%d, or ' +
      '%d+ for several levels'
    )
  if (levels.includes(nameLevels) && levels.includes('#'))
    return 'cannot have # after %d+, because the end of the name would be ambiguous'
  return levels.includes('%c') || levels.includes('%u') ? 'cannot contain %c or %u; use + for such a level' : undefined
}

const excludedRule = 'must be one topic level such as set, or a first level such as bridge/#'
const excludedLevel = z.string(excludedRule).regex(/^[^/+#]+(\/#)?$/, excludedRule)

const topicSchema = z.union(
  [
    topicPattern,
    object(
      {
        topic: topicPattern.describe(
          'Topic filter in which the level `%d` names a device. `%d+` is a name of one or more levels.',
        ),
        except: z
          .array(excludedLevel, 'must be a list, like [set, bridge/#]')
          .optional()
          .describe(
            'Levels that are never part of a device name, such as `set`. `bridge/#` excludes only names that begin with it.',
          ),
        group: nonEmptyText.optional().describe('Group that these devices belong to.'),
        silentAfter: silentAfter.optional().describe("Overrides `devices.silentAfter` and the group's setting."),
      },
      'a map with topic, except, group and silentAfter',
    ),
  ],
  'must be a topic like zigbee2mqtt/%d, or a map with topic, group, silentAfter and the list except',
)

function byName<Entry extends z.ZodType>(what: string, maxChars: number, entry: Entry) {
  const errors = mapErrors(`a name of 1 to ${maxChars} characters`, `a map of ${what} by name`)
  return z.record(z.string().min(1).max(maxChars), entry, errors)
}

const attributeNameRule = `must be a name of 1 to ${attributeLimits.nameChars} characters`
const maxAlarmAttributes = 4

export const devicesSchema = object(
  {
    silentAfter: silentAfter
      .prefault('1d')
      .describe('How long a device may send no messages before it counts as silent, such as `15m` or `2d`.'),
    identifyBy: identifyBy
      .default('client')
      .describe(
        "`client`: each of a user's client IDs is a device. `user`: each user is one device, which suits " +
          'random client IDs.',
      ),
    groups: byName('groups', 65_535, groupSchema).optional().describe('Settings for user groups, by group name.'),
    attributes: byName('attributes', attributeLimits.nameChars, attributeSchema)
      .refine(
        (map) => Object.keys(map).length <= attributeLimits.count,
        `must have at most ${attributeLimits.count} attributes`,
      )
      .optional()
      .describe('Attributes that devices report in their messages, by name.'),
    topics: z
      .array(topicSchema, "must be a list, like ['zigbee2mqtt/%d']")
      .max(maxDeviceTopics, `must have at most ${maxDeviceTopics} entries`)
      .optional()
      .describe(
        'Topics on which gateways report on behalf of devices, like `zigbee2mqtt/%d`. The level `%d` names ' +
          'the device; `%d+` is a name of one or more levels. An entry can also be a map with `topic`, ' +
          '`except` (levels that are never part of a name), `group` and `silentAfter`. The first match ' +
          'applies, within each tenant.',
      ),
    desired: byName('messages', attributeLimits.nameChars, desiredMessageSchema)
      .refine(
        (map) => Object.keys(map).length <= desiredLimits.messages,
        `must have at most ${desiredLimits.messages} entries`,
      )
      .optional()
      .describe(
        'The messages with which devices take the values of `godwit desired set` (device shadow, twin), by name.',
      ),
    alarmBy: z
      .array(
        z.string(attributeNameRule).min(1, attributeNameRule).max(attributeLimits.nameChars, attributeNameRule),
        'must be a list of attributes, like [site]',
      )
      .max(maxAlarmAttributes, `must have at most ${maxAlarmAttributes} attributes`)
      .optional()
      .describe(
        'Attributes such as `site`. The alarm `devices-silent` is raised for each value of which most devices are silent, within each tenant.',
      ),
  },
  'a map with silentAfter, identifyBy, groups, attributes, desired, alarmBy or topics',
)

/** Adds mistakes to `problems`. */
export function devicesOf(
  file: ParsedFile | undefined,
  formatRules: readonly FormatRule[] | undefined,
  problems: Problem[],
): DevicesConfig | undefined {
  const values = file?.values.devices
  if (!file || !values) return undefined
  const written = (file.written as { readonly devices: Record<string, object | undefined> }).devices
  // Zod leaves out this key without an error.
  for (const section of ['groups', 'attributes', 'desired'])
    if (Object.hasOwn(written[section] ?? {}, '__proto__'))
      problems.push({ ...file.where(['devices', section, '__proto__']), message: 'is reserved' })
  const formats = new Formats(formatRules)
  const typed = Object.values(values.desired ?? {}).flatMap(({ attributes, payload }) => (payload ? [] : attributes))
  const attributes = Object.entries(values.attributes ?? {}).map(([name, { filter, value }]) => {
    const compiled = compileExpression(value)
    const wrong = (message: string): void =>
      void problems.push({ ...file.where(['devices', 'attributes', name, 'value']), message })
    if (compiled.usesElement || compiled.usesTime) wrong('cannot use time, item or key')
    else if (/^(list|map|bytes)/.test(compiled.type))
      wrong(`must return a string, number or boolean, not a value of type ${compiled.type}`)
    const typeName = typed.includes(name) ? typeNameOf(rowText(name)) : undefined
    return { name, filter, source: value, valueOf: attributeReader(compiled, formats), typeName }
  })
  const groups = Object.entries(values.groups ?? {}).map(([name, group]) => [name, settingsOf(group)] as const)
  return {
    identifyBy: values.identifyBy,
    silentAfterMs: values.silentAfter * 1000,
    groups: new Map(groups),
    attributes,
    topics: values.topics?.map(topicOf) ?? [],
    desired: desiredMessagesOf(values.desired ?? {}, Object.keys(values.attributes ?? {}), (path, message) =>
      problems.push({ ...file.where(['devices', 'desired', ...path]), message }),
    ),
    alarmBy: [...new Set(values.alarmBy)],
  }
}

function topicOf(entry: z.output<typeof topicSchema>): DeviceTopic {
  if (typeof entry === 'string') return new DeviceTopic(entry)
  return new DeviceTopic(entry.topic, entry.group, entry.silentAfter && entry.silentAfter * 1000, entry.except)
}

function settingsOf(group: z.output<typeof groupSchema>): Partial<GroupSettings> {
  const silentAfterMs = group.silentAfter && group.silentAfter * 1000
  return definedOnly({ silentAfterMs, identifyBy: group.identifyBy, isListed: group.listed, isBridge: group.bridge })
}
