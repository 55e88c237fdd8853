import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import type { TopicItem } from '../../api/topics.ts'
import { call } from '../api.ts'
import { Card, Code, Loaded } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { bytes, payloadText, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { usePolling } from '../polling.ts'
import { linkTo } from '../router.ts'

/** A topic, or without one the buttons that page through the children of `parent`. */
interface Row {
  depth: number
  parent: Parent
  item?: TopicItem
  next?: string
}

/** Undefined: the root. */
type Parent = string | undefined
/** For each expanded topic, the cursors that lead to its current page. */
type Expanded = ReadonlyMap<Parent, readonly string[]>
/** @param cursors undefined collapses the topic */
type Expand = (topic: Parent, cursors: readonly string[] | undefined) => void

interface Tree {
  rows: Row[]
  incomplete: boolean
  unreachable?: string[]
}

const figureColumns: Column<Row>[] = [
  {
    head: 'Retained value',
    cell: ({ item }) =>
      item?.retained ? <Code text={payloadText(item.retained) ?? `(${bytes(item.retained.bytes)})`} /> : null,
  },
  { head: 'Subscribers', cell: ({ item }) => item?.subscribers ?? null, right: true },
  { head: 'Messages / s', cell: ({ item }) => item?.rate ?? null, right: true },
  { head: 'Messages', cell: ({ item }) => item?.messages ?? null, right: true },
]

export function Topics(): VNode {
  const [expanded, setExpanded] = useState<Expanded>(new Map())
  const payload = useScope('operate')
  const expand: Expand = (topic, cursors) => {
    const changed = new Map(expanded)
    if (cursors) changed.set(topic, cursors)
    else changed.delete(topic)
    setExpanded(changed)
  }
  const columns: Column<Row>[] = [
    { head: 'Topic', cell: (row) => <Branch row={row} expanded={expanded} expand={expand} /> },
    ...figureColumns,
  ]
  return (
    <Card title="Topic tree">
      <p class="hint">Messages are counted while this page is open. Those of a level include the levels below it.</p>
      <Form submit="Show" run={({ name }) => location.assign(linkTo('topic', { name }))}>
        <Field label="Go to topic" name="name" required />
      </Form>
      <Loaded from={usePolling(JSON.stringify([...expanded]), () => treeBelow(undefined, 0, expanded, payload))}>
        {({ rows, incomplete }) => (
          <>
            {incomplete && (
              <p class="notice warn">There are too many topics: some are counted only in their parents.</p>
            )}
            <Table columns={columns} rows={rows} rowKey={({ parent, item }) => JSON.stringify([parent, item?.level])}>
              No topics yet. Publish a message, for example with the <a href={linkTo('test-client')}>test client</a>.
            </Table>
          </>
        )}
      </Loaded>
    </Card>
  )
}

function Branch({
  row: { depth, parent, item, next },
  expanded,
  expand,
}: {
  row: Row
  expanded: Expanded
  expand: Expand
}): VNode {
  const style = { marginLeft: `${depth * 20}px` }
  if (item === undefined) {
    const cursors = expanded.get(parent) ?? []
    return (
      <div class="branch" style={style}>
        <button disabled={cursors.length === 0} onClick={() => expand(parent, cursors.slice(0, -1))}>
          Previous
        </button>
        <button disabled={next === undefined} onClick={() => expand(parent, [...cursors, next!])}>
          Next
        </button>
      </div>
    )
  }
  const { topic, level, hasChildren } = item
  const isExpanded = expanded.has(topic)
  return (
    <div class="branch" style={style}>
      {hasChildren && (
        <button
          aria-expanded={isExpanded}
          aria-label={`Topics below ${visible(topic)}`}
          onClick={() => expand(topic, isExpanded ? undefined : [])}
        />
      )}
      <a href={linkTo('topic', { name: topic })}>{level.trim() === '' ? `"${visible(level)}"` : visible(level, 120)}</a>
    </div>
  )
}

async function treeBelow(parent: Parent, depth: number, expanded: Expanded, payload: boolean): Promise<Tree> {
  const cursor = expanded.get(parent)?.at(-1)
  const { items, next, ...tree } = await call(api.topics.list, { parent, cursor, payload, limit: 50 })
  const rows: Row[] = []
  for (const item of items) {
    rows.push({ depth, parent, item })
    if (expanded.has(item.topic)) rows.push(...(await treeBelow(item.topic, depth + 1, expanded, payload)).rows)
  }
  if ((next ?? cursor) !== undefined) rows.push({ depth, parent, next })
  return { ...tree, rows }
}
