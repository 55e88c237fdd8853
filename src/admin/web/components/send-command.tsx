import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { CommandItem } from '../../api/commands.ts'
import { api, type InputOf } from '../../api/index.ts'
import { formatDuration } from '../../api/units.ts'
import { call } from '../api.ts'
import { number, plural, visible } from '../format.ts'
import { goTo, linkTo } from '../router.ts'
import { Action } from './action.tsx'
import { secondsOf } from './bulk.tsx'
import { Code, Notices } from './display.tsx'
import { Field, type Values } from './form.tsx'
import { contentOf, PayloadFields, payloadValues } from './payload-fields.tsx'

type Selection = InputOf<typeof api.commands.send>['to']

interface SendProps {
  /** Undefined: the dialog asks for the devices. */
  readonly to?: Selection
  /** Completes "Send a command to …". */
  readonly whom: string
  /** The command whose settings and payload the fields begin with. */
  readonly earlier?: CommandItem
  readonly label?: string
}

export function SendCommand({ to, whom, earlier, label = 'Send command' }: SendProps): VNode {
  const requestOf = (values: Values): InputOf<typeof api.commands.send> => {
    const { name, topic = '', answerTopic, answerIf, succeedsIf, failsIf, stopAfterFailures } = values
    return {
      name,
      to: to ? { ...to, ...idsOf(values.id) } : selectionOf(values),
      topic,
      ...editedContent(values, earlier),
      expires: secondsOf('Expires after', values.expires),
      devicesPerMinute: numberOf(values.rate),
      answer: values.answer !== undefined,
      answerTopic,
      anyAnswer: values.anyAnswer === undefined ? undefined : true,
      answerIf,
      succeedsIf,
      failsIf,
      answerWithin: secondsOf('Answer within', values.answerWithin),
      stopAfterFailures,
      maxInProgress: numberOf(values.maxInProgress),
    }
  }
  const preview = async (values: Values): Promise<VNode> => {
    const { total, connected, example, incomplete, warnings } = await call(api.commands.preview, requestOf(values))
    if (total === 0)
      throw new Error(
        [
          'No device is selected.',
          ...warnings,
          ...(/\s/.test(values.id ?? '') ? ['Separate several IDs with commas.'] : []),
        ].join(' '),
      )
    if (example === null) throw new Error('Topic: no selected device has a value for %d, %u or %c.')
    return (
      <>
        <p class="notice warn">
          The command goes to <b>{plural(total, 'device')}</b> ({number(connected)} connected). The topic for{' '}
          {visible(example.id, 120)} is <Code text={example.topic} />.
        </p>
        <Notices texts={[...warnings, ...incomplete]} />
      </>
    )
  }
  const run = async (values: Values): Promise<string> => {
    const { id, name, total, warnings } = await call(api.commands.send, {
      ...requestOf(values),
      idempotencyKey: values.idempotencyKey,
    }).catch((error: Error) => {
      if (!error.message.startsWith('idempotencyKey: another')) throw error
      throw new Error('The command was already sent with your earlier input. You can find it under Commands.')
    })
    await goTo(linkTo('command', { id, name }))
    return [`The command for ${plural(total, 'device')} was accepted.`, ...warnings].join(' ')
  }
  return (
    <Action
      label={label}
      submit="Send"
      scope="command"
      question={`Send a command to ${whom}.`}
      needsPreview
      preview={preview}
      run={run}
    >
      {!to && <SelectionFields />}
      {earlier && <Field label="Only these device IDs" name="id" placeholder="optional, e.g. meter-1, meter-2" />}
      <Fields earlier={earlier} />
    </Action>
  )
}

/** An unchanged payload keeps its bytes, such as line ends, which a text field would change. */
function editedContent(
  values: Values,
  earlier: CommandItem | undefined,
): Pick<CommandItem, 'encoding'> & { payload: string } {
  const before = earlier && payloadValues(earlier)
  const isSame = before && before.text === (values.payload ?? '') && before.format === values.format
  return isSame ? { payload: earlier.payload ?? '', encoding: earlier.encoding } : contentOf(values)
}

/** A text with commas is a list of exact IDs. Any other is one ID, or a pattern. */
function idsOf(text: string | undefined): Pick<Selection, 'id' | 'devices'> {
  return text?.includes(',') ? { devices: text.split(',').flatMap((id) => id.trim() || []) } : { id: text }
}

function numberOf(text: string | undefined): number | undefined {
  return text === undefined ? undefined : Number(text)
}

/** @throws Error for empty fields, which must not select the whole fleet by accident */
function selectionOf({ id, group, where, all }: Values): Selection {
  const hasCondition = (id ?? group ?? where) !== undefined
  if (hasCondition === (all !== undefined))
    throw new Error('Either enter a device ID, a group or attributes, or check All devices.')
  return hasCondition ? { ...idsOf(id), group, where } : { all: true }
}

function SelectionFields(): VNode {
  return (
    <div class="pairs">
      <Field label="Group" name="group" />
      <Field label="Attributes" name="where" placeholder="e.g. firmware<v1.10" />
      <Field label="Device ID" name="id" placeholder="e.g. meter-* or meter-1, meter-2" />
      <Field label="All devices" name="all" type="checkbox" />
    </div>
  )
}

function Fields({ earlier }: Pick<SendProps, 'earlier'>): VNode {
  // The key lasts as long as the dialog, so that a retry sends nothing twice. Plain HTTP has no `crypto.randomUUID`.
  const [key] = useState(() => crypto.getRandomValues(new Uint32Array(4)).join('-'))
  const seconds = earlier ? Math.round((Date.parse(earlier.expires) - Date.parse(earlier.created)) / 1000) : 86_400
  return (
    <>
      <input type="hidden" name="idempotencyKey" value={key} />
      <Field label="Name" name="name" placeholder="optional, e.g. firmware-2.1" />
      <Field
        label="Topic"
        name="topic"
        defaultValue={earlier?.topic}
        placeholder="e.g. devices/%d/set"
        hint="%d stands for the device, %u for its user, and %c for its client ID."
        required
      />
      <PayloadFields {...(earlier && payloadValues(earlier))} />
      <div class="pairs">
        <Field label="Expires after" name="expires" defaultValue={formatDuration(seconds)} required />
        <Field
          label="Devices per minute"
          name="rate"
          data-field="devicesPerMinute"
          type="number"
          min={1}
          defaultValue={earlier?.devicesPerMinute?.toString()}
          placeholder="no limit"
        />
      </div>
      <div class="pairs">
        <Field
          label="Stop after failures"
          name="stopAfterFailures"
          defaultValue={earlier?.stopAfterFailures?.toString()}
          placeholder="e.g. 5, or 10%"
          hint="Requires an answer. This is also the size of the first stage."
        />
        <Field
          label="Max in progress"
          name="maxInProgress"
          type="number"
          min={1}
          defaultValue={earlier?.maxInProgress?.toString()}
          placeholder="no limit"
          hint="Stages double in size, up to this number of devices."
        />
      </div>
      <details open={earlier?.answer}>
        <summary>Expect an answer</summary>
        <Field
          label="By correlation data (MQTT 5)"
          name="answer"
          type="checkbox"
          defaultChecked={earlier?.answer && earlier.answerTopic === undefined}
        />
        <Field
          label="On this topic (also MQTT 3.1.1)"
          name="answerTopic"
          defaultValue={earlier?.answerTopic}
          placeholder="e.g. devices/%d/result/+"
        />
        <Field
          label="Any message on that topic is the answer"
          name="anyAnswer"
          defaultChecked={earlier?.answerTopic !== undefined && earlier.answerIf === undefined}
          type="checkbox"
          hint="Only if devices never publish there unasked. Otherwise enter a condition."
        />
        <div class="pairs">
          <Field
            label="A message is the answer if"
            name="answerIf"
            defaultValue={earlier?.answerIf}
            placeholder="e.g. payload.transaction == 17"
          />
          <Field
            label="The answer is a success if"
            name="succeedsIf"
            defaultValue={earlier?.succeedsIf}
            placeholder="e.g. payload.ok == true"
          />
          <Field
            label="The answer is a failure if"
            name="failsIf"
            defaultValue={earlier?.failsIf}
            placeholder="e.g. has(payload.error)"
            hint="Other answers then count as progress reports."
          />
          <Field
            label="Answer within"
            name="answerWithin"
            defaultValue={earlier?.answerWithin === undefined ? undefined : formatDuration(earlier.answerWithin)}
            placeholder="e.g. 10m"
            hint="A device that does not answer in time counts as failed."
          />
        </div>
      </details>
    </>
  )
}
