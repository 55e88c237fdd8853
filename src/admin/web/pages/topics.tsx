import type { VNode } from 'preact'
import { useLayoutEffect, useState } from 'preact/hooks'
import { api } from '../../api/index.ts'
import type { TopicItem, TopicPage } from '../../api/topics.ts'
import { call } from '../api.ts'
import { Card, Loaded } from '../components/display.tsx'
import { Field, Form } from '../components/form.tsx'
import { type Column, Table } from '../components/table.tsx'
import { DeleteRetained, Publish } from '../explorer/actions.tsx'
import { listOf, listText, toggled, usePageState } from '../explorer/page-state.ts'
import { Preview } from '../explorer/value-view.tsx'
import { time, visible } from '../format.ts'
import { useScope } from '../login.tsx'
import { usePolling } from '../polling.ts'
import { linkTo, type PageProps } from '../router.ts'
import '../styles/explorer.css'

/** A topic, or without one the buttons that page through a list. */
interface Row {
  readonly depth: number
  /** The parent topic; `rootList` or `searchList`. */
  readonly list: string
  readonly item?: TopicItem
  readonly next?: string | undefined
}

/** What the URL keeps. */
interface View {
  readonly search: string | undefined
  /** The expanded topics. */
  readonly open: readonly string[]
  /** The cursors that lead to the current page of each list, as `LIST#CURSOR`. */
  readonly pages: readonly string[]
}

type Listing = Omit<TopicPage, 'items'> & { readonly rows: Row[] }

// No topic contains a wildcard.
const rootList = '+'
const searchList = '++'
const limit = 50

const valueColumns: Column<Row>[] = [
  { head: 'Latest value', cell: ({ item }) => (item ? <Latest item={item} /> : null) },
  { head: 'Updated', cell: ({ item }) => (item?.latest ? time(item.latest.at) : null), right: true, wide: true },
  { head: 'Subscribers', cell: ({ item }) => item?.subscribers ?? null, right: true, wide: true },
  { head: 'Messages / s', cell: ({ item }) => item?.rate ?? null, right: true, wide: true },
  { head: 'Messages', cell: ({ item }) => item?.messages ?? null, right: true, wide: true },
]

export function Topics({ query }: PageProps): VNode {
  const [state, setState] = usePageState('topics', query)
  const { search } = state
  const view: View = { search, open: listOf(state.open), pages: listOf(state.pages) }
  const payload = useScope('inspect')
  const listing = usePolling(JSON.stringify(view), () => load(search ? searchList : rootList, 0, view, payload), 'live')
  const toggle = (key: 'open' | 'pages', item: string): void => setState({ [key]: listText(toggled(view[key], item)) })
  const find = (text: string | undefined): void =>
    setState(
      { search: text, pages: listText(view.pages.filter((page) => !page.startsWith(searchList))) },
      text !== search,
    )
  const isFilter = /[+#]/.test(search ?? '')
  const columns: Column<Row>[] = [
    { head: 'Topic', cell: (row) => <Branch {...{ row, view, toggle }} /> },
    ...valueColumns,
  ]
  const actions = (
    <>
      {search && isFilter && <DeleteRetained label="Delete retained messages" filter={search} />}
      <Publish />
    </>
  )
  return (
    <Card title={search ? 'Search results' : 'Topic tree'} actions={actions}>
      <p class="hint">Values and counts are recorded while the explorer is open. Counts include the levels below.</p>
      <Search text={search} find={find} />
      <Loaded from={listing}>
        {({ rows, incomplete, valuesLeftOut }) => (
          <div class="tree">
            {incomplete && (
              <p class="notice warn">
                Some topics and their values are omitted because they are too many or too long. They count toward their
                parents.
              </p>
            )}
            {valuesLeftOut && (
              <p class="notice warn">Some values are omitted to limit memory. Open a topic to see its next values.</p>
            )}
            <Table
              isStacked={false}
              columns={columns}
              rows={rows}
              rowKey={({ list, item }) => JSON.stringify([list, item?.level])}
            >
              {search ? 'No topic matches. ' : 'No topics yet. They appear when a message is published.'}
              {search && !isFilter && <a href={linkTo('topic', { name: search })}>Open this topic</a>}
            </Table>
          </div>
        )}
      </Loaded>
    </Card>
  )
}

function Search({ text = '', find }: { text: string | undefined; find: (text: string | undefined) => void }): VNode {
  const [typed, setTyped] = useState(text)
  useLayoutEffect(() => setTyped(text), [text])
  return (
    <Form submit="Search" run={({ search }) => find(search)}>
      <Field
        label="Part of a name, or a filter"
        name="search"
        placeholder="temperature, or plant/+/valve"
        value={typed}
        onInput={({ currentTarget }) => setTyped(currentTarget.value)}
      />
      {text !== '' && (
        <button type="button" onClick={() => find(undefined)}>
          Clear
        </button>
      )}
    </Form>
  )
}

function Latest({ item: { retained, latest } }: { item: TopicItem }): VNode {
  // A retained payload is there even if the latest one was left out.
  const isRetained = retained !== undefined && latest?.retain !== false
  const value = isRetained && latest?.payload === undefined ? retained : latest
  return (
    <div class="latest">
      {value && <Preview value={value} />}
      {isRetained && <span class="badge">retained</span>}
    </div>
  )
}

interface BranchProps {
  readonly row: Row
  readonly view: View
  readonly toggle: (key: 'open' | 'pages', item: string) => void
}

function Branch({ row: { depth, list, item, next }, view, toggle }: BranchProps): VNode {
  const style = { marginLeft: `${depth * 20}px` }
  if (item === undefined) {
    const page = pageOf(list, view)
    const following = `${list}#${next}`
    return (
      <div class="branch" style={style}>
        <button disabled={page === undefined} onClick={() => toggle('pages', page!)}>
          Previous
        </button>
        <button disabled={next === undefined} onClick={() => following !== page && toggle('pages', following)}>
          Next
        </button>
      </div>
    )
  }
  const { topic, level, hasChildren } = item
  const name = level.trim() === '' ? `"${visible(level)}"` : visible(level, list === searchList ? 400 : 120)
  return (
    <div class="branch" style={style}>
      {hasChildren && list !== searchList && (
        <button
          aria-expanded={view.open.includes(topic)}
          aria-label={`Topics below ${visible(topic)}`}
          onClick={() => toggle('open', topic)}
        />
      )}
      {topic === '' ? name : <a href={linkTo('topic', { name: topic })}>{name}</a>}
    </div>
  )
}

function pageOf(list: string, { pages }: View): string | undefined {
  return pages.findLast((page) => page.startsWith(`${list}#`))
}

/** A page of a list, with the expanded levels below its topics. */
async function load(list: string, depth: number, view: View, payload: boolean): Promise<Listing> {
  const cursor = pageOf(list, view)?.slice(list.length + 1)
  const page = { cursor, payload, limit }
  const { items, next, ...notes } = await (list === searchList
    ? call(api.topics.search, { ...page, text: view.search! })
    : call(api.topics.list, { ...page, parent: list === rootList ? undefined : list, sort: 'natural' }))
  const branches = items.map(async (item) => {
    const isOpen = list !== searchList && item.hasChildren && view.open.includes(item.topic)
    return [{ depth, list, item }, ...(isOpen ? (await load(item.topic, depth + 1, view, payload)).rows : [])]
  })
  const rows: Row[] = (await Promise.all(branches)).flat()
  if ((next ?? cursor) !== undefined) rows.push({ depth, list, next })
  return { ...notes, rows }
}
