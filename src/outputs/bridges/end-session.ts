import type { Clock } from '../../base/host.ts'
import type { OutputState } from '../states.ts'
import { BridgeConnector } from './connector.ts'
import type { RemoteSession } from './remote-session.ts'
import type { BridgeSettings, DialUrl } from './settings.ts'
import { BridgeKey } from './state.ts'

/** An operator waits for the result. */
const limitMs = 5000

/** See `OutputDefinition.release`. A clean start ends the session, in which the remote broker would go on collecting messages. */
export async function endRemoteSession(
  settings: BridgeSettings,
  state: Pick<OutputState, 'get'>,
  dial: DialUrl,
  clock: Clock,
): Promise<string | undefined> {
  const remote = state.get<RemoteSession>(BridgeKey.session)?.remote
  if (remote === undefined || settings.cleanStart) return undefined
  const url = remote.slice(0, remote.indexOf(' '))
  const clientId = remote.slice(url.length + 1)
  const why = settings.urls.includes(url)
    ? await startClean({ ...settings, urls: [url] }, clientId, dial, clock)
    : `it is at ${url}`
  return (
    why && `the session "${clientId}" remains on the remote broker, and may collect messages: remove it there (${why})`
  )
}

/** @returns why it has failed */
function startClean(
  settings: BridgeSettings,
  clientId: string,
  dial: DialUrl,
  clock: Clock,
): Promise<string | undefined> {
  const clean = { ...settings, cleanStart: true, bridgeFlag: false, remoteStateTopic: undefined }
  const connector = new BridgeConnector(clean, clientId, dial, clock)
  const ignore = (): void => {}
  let stop: () => void
  return new Promise<string | undefined>((resolve) => {
    stop = clock.every(limitMs, () => resolve(`no response within ${limitMs / 1000} s`))
    connector.connect(
      { incoming: ignore, acknowledged: ignore, subscribed: ignore, pinged: ignore, ended: ignore },
      (result) => {
        if (result.type !== 'accepted') return resolve(result.why)
        result.link.leave(true)
        resolve(undefined)
      },
    )
  }).finally(() => {
    stop()
    connector.cancel()
  })
}
