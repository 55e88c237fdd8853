import type { VNode } from 'preact'
import type { DestinationKind } from '../../api/destination-settings.ts'
import type { SourceDetails } from '../../api/destinations.ts'
import { api, type ApiRoute, type InputOf } from '../../api/index.ts'
import { call } from '../api.ts'
import { destinationName, plural, withLocalZone, words } from '../format.ts'
import { useHasCluster } from '../in-use.ts'
import { goTo, linkTo } from '../router.ts'
import { Action } from './action.tsx'
import { Destructive } from './destructive.tsx'
import { Field, Select, singleFilter, TextArea, type Values } from './form.tsx'

interface Setting {
  readonly label: string
  readonly only?: DestinationKind
  readonly example?: string
  readonly isNumber?: true
  readonly options?: readonly string[]
}

const flag = ['true', 'false']

/** The first ones are visible when the dialog opens. */
const settings: Readonly<Record<string, Setting>> = {
  filter: { label: 'Topic filter', example: 'jobs/#' },
  node: { label: 'Node' },
  maxMessages: { label: 'Max messages', isNumber: true },
  maxBytes: { label: 'Max size', example: '500M' },
  maxAge: { label: 'Keep messages for', only: 'stream', example: '7d' },
  overflow: { label: 'When full', only: 'queue', options: ['reject', 'drop-oldest', 'dead-letter'] },
  strategy: {
    label: 'Dispatch strategy',
    only: 'queue',
    options: ['least-in-flight', 'round-robin', 'key', 'single-active'],
  },
  partitions: { label: 'Partitions', isNumber: true },
  key: { label: 'Message key', example: 'levels[1]' },
  priorities: { label: 'Priorities', only: 'queue', options: flag },
  lastValue: { label: 'Keep only the last value per key', only: 'queue', options: flag },
  compact: { label: 'Keep only the last value per key', only: 'stream', options: flag },
  compactAfterSeconds: { label: 'Compact after, seconds', only: 'stream', isNumber: true },
  compress: { label: 'Compress on disk', options: flag },
  prefetch: { label: 'Prefetch, messages', isNumber: true },
  ackSeconds: { label: 'Acknowledgement timeout, seconds', isNumber: true },
  maxDeliveries: { label: 'Max deliveries', isNumber: true },
  retrySeconds: { label: 'First retry after, seconds', isNumber: true },
  maxRetrySeconds: { label: 'Max retry delay, seconds', isNumber: true },
  allowQos0: { label: 'Allow consumers with QoS 0', options: flag },
}
const visibleSettings = 5
const optionLabels: Values = { '': 'default', true: 'yes', false: 'no' }

function settingText(value: SourceDetails['settings'][string] | undefined): string {
  return Array.isArray(value) ? JSON.stringify(value) : String(value ?? '')
}

function SettingFields({ kind, current = {} }: { kind: DestinationKind; current?: SourceDetails['settings'] }): VNode {
  const hasCluster = useHasCluster()
  const fields = Object.entries(settings)
    .filter(([name]) => name !== 'node' || hasCluster || current.node !== undefined)
    .filter(([, { only = kind }]) => only === kind)
    .map(([name, { label, example, isNumber, options }]) => {
      const field = { label, name, defaultValue: settingText(current[name]) }
      if (!options)
        return <Field {...field} type={isNumber ? 'number' : 'text'} placeholder={example && `e.g. ${example}`} />
      const all = ['', ...options]
      return (
        <Select
          {...field}
          options={all}
          labels={Object.fromEntries(all.map((one) => [one, optionLabels[one] ?? words(one)]))}
        />
      )
    })
  return (
    <>
      <div class="pairs">{fields.slice(0, visibleSettings)}</div>
      <details>
        <summary>More settings</summary>
        <div class="pairs">{fields.slice(visibleSettings)}</div>
      </details>
    </>
  )
}

function requestOf(name: string, values: Values, filterBefore?: unknown): InputOf<typeof api.queues.set> {
  const isList = /^\[\s*["{]/.test(values.filter ?? '')
  if (!isList && values.filter && values.filter !== filterBefore)
    singleFilter(values.filter, 'Write several as ["a/#", "b/#"].')
  const given = Object.entries(settings).map(([key, { isNumber, options }]): [string, unknown] => {
    const text = values[key]
    if (key === 'filter' && isList) return [key, filterListOf(text!)]
    return [key, text && (isNumber ? Number(text) : options === flag ? text === 'true' : text)]
  })
  return { ...Object.fromEntries(given), name }
}

function settingsRoute(kind: DestinationKind): typeof api.queues.set {
  return api[`${kind}s`].set as ApiRoute as typeof api.queues.set
}

function filterListOf(text: string): unknown {
  try {
    return JSON.parse(text)
  } catch (cause) {
    throw new Error('Topic filter: write several as ["a/#", "b/#"].', { cause })
  }
}

/** A request replaces all settings, so those that the form has not changed are read again. */
async function changeOf(kind: DestinationKind, before: SourceDetails, values: Values) {
  const { name } = before
  const current = (await call(api[`${kind}s`].show, { name })).settings
  const merged = Object.keys(settings).map((key): [string, string | undefined] => {
    const isChanged = (values[key] ?? '') !== settingText(before.settings[key])
    return [key, isChanged ? values[key] : settingText(current[key]) || undefined]
  })
  return { ...requestOf(name, Object.fromEntries(merged), current.filter), deleteMessages: true }
}

export async function createDestination(kind: DestinationKind, name: string, values: Values): Promise<void> {
  // The same request would replace the settings of an existing one.
  const existing = await call(api[`${kind}s`].show, { name }).catch((error: Error) => {
    if (error.cause !== 404) throw error
  })
  if (existing) throw new Error(`The ${kind} ${name} already exists.`)
  await call(settingsRoute(kind), requestOf(name, values))
}

export function Create({ kind }: { kind: DestinationKind }): VNode {
  const run = async ({ name = '', ...values }: Values): Promise<string> => {
    await createDestination(kind, name, values)
    await goTo(linkTo(kind, { name }))
    return `The ${kind} ${name} was created.`
  }
  const question = `The ${kind} receives messages that are published to $${kind}/NAME or match its filter. Only the name is required.`
  return (
    <Action label={`Create ${kind}`} primary question={question} run={run}>
      <Field label="Name" name="name" required />
      <SettingFields kind={kind} />
    </Action>
  )
}

/** Adds a message without publishing it. */
export function AddMessage({ kind, name }: { kind: DestinationKind | 'output'; name: string }): VNode {
  const run = async ({ topic = '', payload = '' }: Values): Promise<string> => {
    await call(api[`${kind}s`].add, { name, topic, payload, qos: 1 })
    return `The message was added to ${destinationName(name)}.`
  }
  return (
    <Action
      label="Add message"
      question={`The message is added directly to ${destinationName(name)}, without being published.`}
      run={run}
    >
      <Field label="Topic" name="topic" required />
      <TextArea label="Payload" name="payload" />
    </Action>
  )
}

export const positions = 'A position is earliest, latest, an offset or a local time like 2030-01-31 14:00.'

export function DestinationActions({ kind, of }: { kind: DestinationKind; of: SourceDetails }): VNode {
  const { name } = of
  const shown = destinationName(name)
  const deleted = (answer: { messages: number }): string =>
    `${plural(answer.messages, 'message')} deleted from ${shown}.`
  const saved = ({ node }: SourceDetails, { node: wanted }: { readonly node?: string | undefined }): string => {
    const moves = wanted !== undefined && wanted !== node && node !== 'alone'
    return `The settings of ${shown} were saved.${moves ? ` It is moving to node ${wanted}.` : ''}`
  }
  const removed = async (answer: { messages: number }): Promise<string> => {
    await goTo(linkTo('queues'))
    return `The ${kind} ${shown} was deleted with ${plural(answer.messages, 'message')}.`
  }
  const isChangeable = of.origin !== 'configuration'
  return (
    <>
      <AddMessage kind={kind} name={name} />
      {isChangeable && (
        <Destructive
          label="Settings"
          submit="Save"
          danger={false}
          question="An empty field selects the default. Lower limits can delete messages."
          route={settingsRoute(kind)}
          input={(values) => changeOf(kind, of, values)}
          done={saved}
        >
          <SettingFields kind={kind} current={of.settings} />
        </Destructive>
      )}
      {kind === 'queue' ? (
        <Destructive
          label="Purge"
          question={`Delete all messages in ${shown}, including those in flight? This cannot be undone.`}
          route={api.queues.purge}
          input={() => ({ name })}
          done={deleted}
        />
      ) : (
        <Destructive
          label="Trim"
          question={`Delete the messages before a position? This cannot be undone. ${positions} With latest, all are deleted.`}
          route={api.streams.trim}
          input={({ before = '' }) => ({ name, before: withLocalZone(before) })}
          done={deleted}
        >
          <Field label="Position" name="before" required />
        </Destructive>
      )}
      {isChangeable && (
        <Destructive
          label="Delete"
          question={`Delete the ${kind} ${shown} with its messages? This cannot be undone.`}
          route={api[`${kind}s`].delete}
          input={() => ({ name })}
          done={removed}
        />
      )}
    </>
  )
}
