import type { VNode } from 'preact'
import type { RulePage } from '../../../api/access.ts'
import { api } from '../../../api/index.ts'
import { call } from '../../api.ts'
import { Badge, Card, Code } from '../../components/display.tsx'
import { Field, Form, Select, singleFilter, TextArea, type Values } from '../../components/form.tsx'
import { type Column, PagedTable } from '../../components/table.tsx'
import { useKept } from '../../kept.ts'
import { Change, namesOf, ReadOnly, Removal } from './shared.tsx'

type Rule = RulePage['items'][number]

const actions = ['publish', 'subscribe', 'receive', 'retain', 'will', 'shared'] as const
const lists = [
  ['users', 'Users'],
  ['groups', 'Groups'],
  ['clientIds', 'Client IDs'],
] as const

const columns: Column<Rule>[] = [
  { head: 'Effect', cell: (row) => <Badge state={row.effect} /> },
  { head: 'Who', cell: (row) => row.who },
  { head: 'MQTT actions', cell: (row) => row.actions.join(', ') + refinementsOf(row) },
  { head: 'Topics', cell: (row) => <Code text={row.topics.join(', ')} /> },
  { head: 'Source', cell: placeOf, wide: true },
  { head: 'Actions', cell: (row) => (row.readOnly ? <ReadOnly /> : <RuleActions rule={row} />), right: true },
]

function refinementsOf({ priority, filters }: Rule): string {
  const parts = [priority && `priority ${priority}`, filters && `${filters} filters`].filter(Boolean)
  return parts.length === 0 ? '' : ` (${parts.join(', ')})`
}

export function Rules(): VNode {
  const [search, setSearch] = useKept<Values>('rules', {})
  return (
    <Card title="Rules" actions={<SaveRule />}>
      <Form submit="Search" run={setSearch}>
        <Field label="User, group or topic" name="search" />
      </Form>
      <PagedTable route={api.access.rules} query={search} columns={columns} rowKey={(row) => JSON.stringify(row)}>
        No ACL rules found. Unless a database or tokens supply rules, everything is allowed.
      </PagedTable>
    </Card>
  )
}

function placeOf({ source = 'stored', line }: Rule): VNode {
  return <span title={source}>{source.split(/[/\\]/).at(-1) + (line === undefined ? '' : `:${line}`)}</span>
}

function RuleActions({ rule }: { rule: Rule }): VNode {
  return (
    <div class="buttons-of-entry">
      <SaveRule rule={rule} />
      <Removal
        label="Remove"

        question={`Remove this rule: ${rule.effect} ${rule.actions.join(', ')} on ${rule.topics.join(', ')} for ${rule.who}?`}
        route={api.access.deleteRule}
        input={{ id: rule.id! }}
        done={() => 'Removed the rule.'}
      />
    </div>
  )
}

/** @param before the filters that the rule has, which stay as they are */
function filtersOf(text = '', before: readonly string[] = []): string[] {
  const lines = text.split(/\r?\n/)
  return lines.map((line) => (before.includes(line) ? line : singleFilter(line, 'Enter one per line.'))).filter(Boolean)
}

/** Adds a rule, or replaces the given one. */
function SaveRule({ rule }: { rule?: Rule }): VNode {
  const who = rule?.clients ?? {}
  const send = async (values: Values, dryRun: boolean) => {
    const named = lists.map(([key]) => [key, namesOf(values[key], who[key])] as const)
    if (named.every(([, names]) => names.length === 0) && !values.anonymous && !values.everybody)
      throw new Error('Enter Users, Groups or Client IDs, or check Anonymous clients or Everybody.')
    if (!actions.some((action) => values[action])) throw new Error('Actions: check at least one.')
    return call(api.access.addRule, {
      effect: values.effect as Rule['effect'],
      who: {
        ...Object.fromEntries(named.filter(([, names]) => names.length > 0)),
        ...(values.anonymous && { anonymous: true }),
        ...(values.everybody && { everybody: true }),
      },
      actions: actions.filter((action) => values[action]),
      topics: filtersOf(values.topics, rule?.topics),
      replaces: rule?.id,
      dryRun,
    })
  }
  return (
    <Change
      label={rule ? 'Edit' : 'Add rule'}
      submit={rule ? 'Save' : 'Add rule'}
      primary={!rule}
      question="The rule applies to a client that matches any one of Users, Groups and Client IDs. Deny rules take precedence. A subscriber needs both subscribe and receive. Separate names with commas."
      send={send}
      warningsOf={({ warnings }) => warnings}
      done={({ changed }) => (changed === 0 ? 'This rule already exists.' : 'Saved the rule.')}
    >
      <Select label="Effect" name="effect" options={['allow', 'deny']} defaultValue={rule?.effect ?? 'allow'} />
      {lists.map(([key, label]) => (
        <Field label={label} name={key} defaultValue={who[key]?.join(', ') ?? ''} />
      ))}
      <fieldset class="choices">
        <legend>Other clients</legend>
        <Field label="Anonymous clients" name="anonymous" type="checkbox" defaultChecked={who.anonymous === true} />
        <Field label="Everybody" name="everybody" type="checkbox" defaultChecked={who.everybody === true} />
      </fieldset>
      <fieldset class="choices">
        <legend>Actions</legend>
        {actions.map((name, at) => (
          <Field label={name} name={name} type="checkbox" defaultChecked={rule?.actions.includes(name) ?? at < 3} />
        ))}
      </fieldset>
      <TextArea
        label="Topic filters"
        name="topics"
        required
        placeholder="One per line. %u is the user name, %c the client ID."
        defaultValue={rule?.topics.join('\n') ?? ''}
      />
    </Change>
  )
}
