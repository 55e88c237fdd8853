import type { VNode } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { api } from '../api/index.ts'
import type { Scope } from '../api/scopes.ts'
import { call, loggedOut } from './api.ts'
import { Actions } from './components/action.tsx'
import { distinctAlarms } from './components/alarms.tsx'
import { Empty, Problem } from './components/display.tsx'
import { Icon } from './components/icon.tsx'
import { onDemand } from './components/on-demand.tsx'
import { destinationName, plural, visible } from './format.ts'
import { useHasCluster, useHasDesired, useHasExchanges } from './in-use.ts'
import { useLive } from './live.tsx'
import { useIsLimited, useLogin, useScope } from './login.tsx'
import { Bans } from './pages/bans.tsx'
import { Client } from './pages/client.tsx'
import { Clients } from './pages/clients.tsx'
import { Commands } from './pages/commands.tsx'
import { Device } from './pages/device.tsx'
import { Devices } from './pages/devices.tsx'
import { Overview } from './pages/overview.tsx'
import { Queues } from './pages/queues.tsx'
import { Retained } from './pages/retained.tsx'
import { Subscriptions } from './pages/subscriptions.tsx'
import { DestinationPage } from './pages/destination.tsx'
import { Topic } from './pages/topic.tsx'
import { Topics } from './pages/topics.tsx'
import { linkTo, type PageView, useRoute } from './router.ts'
import { ThemeButton } from './theme.tsx'

interface Page {
  readonly path: string
  readonly title: string
  readonly View: PageView
  /** For a page of details: the entry of the menu that it belongs to. */
  readonly parent?: string
  readonly scope?: Scope
}

// Most visits do not need these pages.
const Access = onDemand(async () => (await import('./pages/access.tsx')).Access)
const Change = onDemand(async () => (await import('./pages/desired.tsx')).Change)
const Cluster = onDemand(async () => (await import('./pages/cluster.tsx')).Cluster)
const Command = onDemand(async () => (await import('./pages/command.tsx')).Command)
const Configuration = onDemand(async () => (await import('./pages/configuration.tsx')).Configuration)
const DeadLetters = onDemand(async () => (await import('./pages/dead-letters.tsx')).DeadLetters)
const Delayed = onDemand(async () => (await import('./pages/delayed.tsx')).Delayed)
const Desired = onDemand(async () => (await import('./pages/desired.tsx')).Desired)
const Diagnostics = onDemand(async () => (await import('./pages/diagnostics.tsx')).Diagnostics)
const Exchange = onDemand(async () => (await import('./pages/exchanges.tsx')).Exchange)
const Exchanges = onDemand(async () => (await import('./pages/exchanges.tsx')).Exchanges)
const Output = onDemand(async () => (await import('./pages/outputs.tsx')).Output)
const Outputs = onDemand(async () => (await import('./pages/outputs.tsx')).Outputs)
const OutputForm = onDemand(async () => (await import('./pages/output-form.tsx')).OutputForm)
const Tokens = onDemand(async () => (await import('./pages/tokens.tsx')).Tokens)
const TestClient = onDemand(async () => (await import('./pages/test-client.tsx')).TestClient)

const menu: readonly { readonly heading?: string; readonly pages: readonly Page[] }[] = [
  { pages: [{ path: '', title: 'Overview', View: Overview }] },
  {
    heading: 'Fleet',
    pages: [
      { path: 'devices', title: 'Devices', View: Devices },
      { path: 'device', title: 'Device', View: Device, parent: 'devices' },
      { path: 'commands', title: 'Commands', View: Commands },
      { path: 'command', title: 'Command', View: Command, parent: 'commands' },
      { path: 'desired', title: 'Desired values', View: Desired },
      { path: 'change', title: 'Change', View: Change, parent: 'desired' },
      { path: 'clients', title: 'Clients', View: Clients },
      { path: 'client', title: 'Client', View: Client, parent: 'clients' },
      { path: 'subscriptions', title: 'Subscriptions', View: Subscriptions },
    ],
  },
  {
    heading: 'Messages',
    pages: [
      { path: 'topics', title: 'Topics', View: Topics },
      { path: 'topic', title: 'Topic', View: Topic, parent: 'topics' },
      { path: 'retained', title: 'Retained messages', View: Retained },
      { path: 'delayed', title: 'Delayed messages', View: Delayed },
      { path: 'test-client', title: 'Test client', View: TestClient },
    ],
  },
  {
    heading: 'Delivery',
    pages: [
      { path: 'queues', title: 'Queues and streams', View: Queues },
      { path: 'queue', title: 'Queue', View: (props) => <DestinationPage kind="queue" {...props} />, parent: 'queues' },
      {
        path: 'stream',
        title: 'Stream',
        View: (props) => <DestinationPage kind="stream" {...props} />,
        parent: 'queues',
      },
      { path: 'exchanges', title: 'Exchanges', View: Exchanges },
      { path: 'exchange', title: 'Exchange', View: Exchange, parent: 'exchanges' },
      { path: 'outputs', title: 'Outputs', View: Outputs },
      { path: 'output', title: 'Output', View: Output, parent: 'outputs' },
      { path: 'new-output', title: 'New output', View: OutputForm, parent: 'outputs', scope: 'admin' },
      { path: 'change-output', title: 'Change output', View: OutputForm, parent: 'outputs', scope: 'admin' },
      { path: 'dead-letters', title: 'Dead letters', View: DeadLetters },
    ],
  },
  {
    heading: 'Administration',
    pages: [
      { path: 'cluster', title: 'Cluster', View: Cluster },
      { path: 'diagnostics', title: 'Diagnostics', View: Diagnostics },
      { path: 'access', title: 'Users and permissions', View: Access, scope: 'admin' },
      { path: 'tokens', title: 'API tokens', View: Tokens, scope: 'admin' },
      { path: 'bans', title: 'Bans', View: Bans },
      { path: 'configuration', title: 'Configuration', View: Configuration, scope: 'admin' },
    ],
  },
]

const pages = menu.flatMap((group) => group.pages)

/** A login that is limited to some devices has only these pages, and their pages of details. */
const limitedPaths = ['devices', 'commands', 'desired']

function useMenu(): typeof menu {
  if (!useIsLimited()) return menu
  return [{ pages: pages.filter(({ path, parent = path }) => limitedPaths.includes(parent)) }]
}

const notFound: Page = { path: '?', title: 'Page not found', View: () => <Empty>Choose a page from the menu.</Empty> }

export function Shell(): VNode {
  const { page, query, hash } = useRoute()
  const available = useMenu().flatMap((group) => group.pages)
  const current = page === '' ? available[0] : available.find(({ path }) => path === page)
  const { path, title, View, parent = path, scope = 'read' } = current ?? notFound
  const isLimited = useIsLimited()
  const isAllowed = useScope(scope)
  const section = parent === path ? undefined : pages.find(({ path }) => path === parent)
  const item = (section && (query.name ?? query.id)) || title
  const name = visible(parent === 'queues' ? destinationName(item) : item, 120)
  const heading = useRef<HTMLHeadingElement>(null)
  useLayoutEffect(() => {
    document.title = `${name} · godwit`
    // The keyboard continues in the new page, not in the menu.
    heading.current!.focus()
    scrollTo(0, 0)
  }, [hash])
  return (
    <div class="shell">
      <header>
        <Sidebar current={parent} />
      </header>
      <main>
        <div class="title">
          <div>
            {section && (
              <nav class="breadcrumb" aria-label="Breadcrumb">
                <a href={linkTo(section.path)}>{section.title}</a>
                <span aria-current="page">{title}</span>
              </nav>
            )}
            <h1 ref={heading} tabIndex={-1}>
              {name}
            </h1>
          </div>
          {!isLimited && <Connection />}
        </div>
        <Actions>
          {isAllowed ? (
            <View key={hash} query={query} />
          ) : (
            <Empty>To open this page, log in with the {scope} scope.</Empty>
          )}
        </Actions>
      </main>
    </div>
  )
}

function Sidebar({ current }: { current: string }): VNode {
  const [error, setError] = useState<string>()
  const [isOpen, setOpen] = useState(false)
  const { user, scope, limit, expiresAt } = useLogin()
  const groups = useMenu()
  const toggle = useRef<HTMLButtonElement>(null)
  // The cluster page also shows the replica of a single node.
  const hasReplica = useLive().sample?.nodes.some(({ replica }) => replica !== undefined) ?? false
  const inUse: Record<string, boolean> = {
    desired: useHasDesired(),
    exchanges: useHasExchanges(),
    cluster: useHasCluster() || hasReplica,
  }
  // In a narrow window, the focused entry disappears with the menu. In a wide one, the button is hidden.
  const close = (): void => {
    setOpen(false)
    toggle.current?.focus()
  }
  const logOut = (): void =>
    void call(api.logIn.delete, {}).then(
      () => dispatchEvent(new Event(loggedOut)),
      ({ message }: Error) => setError(message),
    )
  return (
    <div class="sidebar" onKeyDown={({ key }) => key === 'Escape' && close()}>
      <div class="brand">godwit</div>
      <button ref={toggle} class="menu" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
        Menu
      </button>
      <nav aria-label="Pages" onClick={close}>
        {groups.map(({ heading, pages }) => (
          <div role={heading === undefined ? undefined : 'group'} aria-label={heading}>
            {heading && <p aria-hidden="true">{heading}</p>}
            {pages
              .filter(({ path, parent }) => parent === undefined && (inUse[path] !== false || path === current))
              .map(({ path, title }) => (
                <a href={linkTo(path)} aria-current={path === current ? 'page' : undefined}>
                  <Icon page={path} />
                  {title}
                </a>
              ))}
          </div>
        ))}
      </nav>
      <Problem text={error} />
      <div class="account">
        <p class="hint">
          {user === undefined ? 'Token' : visible(user, 60)} · {scope}
          {limit && ` · only ${visible([limit.tenant, limit.group, limit.where].filter(Boolean).join(', '), 120)}`}
        </p>
        <ThemeButton />
        {/* Only the proxy can end a log-in without a cookie. */}
        {expiresAt && <button onClick={logOut}>Log out</button>}
      </div>
    </div>
  )
}

function Connection(): VNode {
  const { node } = useLogin()
  const { isLost, sample } = useLive()
  const isCluster = sample?.nodes.some(({ links }) => links.length > 0)
  const live = isCluster ? `Live · node ${node}` : 'Live'
  const alarms = distinctAlarms(sample ?? { nodes: [] })
  return (
    <>
      {alarms.length > 0 && (
        <a
          class={`badge alarm-count ${alarms[0]!.severity === 'critical' ? 'bad' : 'warn'}`}
          href={linkTo('')}
          tabIndex={-1}
        >
          {plural(alarms.length, 'alarm')}
        </a>
      )}
      <span class={`badge ${isLost ? 'bad' : 'good'}`} aria-live="polite">
        {isLost ? 'Not live: reconnecting' : live}
      </span>
    </>
  )
}
