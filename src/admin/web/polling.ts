import { useEffect, useState } from 'preact/hooks'
import type { ApiRoute } from '../api/index.ts'
import { call } from './api.ts'

export interface Polled<Data> {
  readonly data?: Data
  readonly error?: string
}

/** The outcome of a request, as `Loaded` shows it. Never rejects. */
export function settled<Data>(request: Promise<Data>): Promise<Polled<Data>> {
  return request.then(
    (data) => ({ data }),
    ({ message }: Error) => ({ error: message }),
  )
}

/** The shortest and the longest pause between two requests. */
const pausesMs = {
  /** A trace ends after 30 seconds without a reader. */
  usual: [2000, 20_000],
  /** For a request whose cost the broker limits itself. */
  live: [2000, 3000],
  /** For a request that scans all devices. */
  rare: [15_000, 60_000],
} as const

export type Pace = keyof typeof pausesMs

/** The pause grows with the time of the request, so that a costly list takes little of the broker's time. */
const pauseFactor = 20

/** Repeats all requests of the page now. */
export function refresh(): void {
  dispatchEvent(new Event('refresh'))
}

/**
 * Repeats a request while the page is visible.
 * @param key changes when `load` asks for something else
 */
export function usePolling<Data>(key: string, load: () => Promise<Data>, pace: Pace = 'usual'): Polled<Data> {
  const [state, setState] = useState<Polled<Data>>({})
  useEffect(() => {
    const listening = new AbortController()
    let timer: number | undefined
    let latest = 0
    const poll = async (): Promise<void> => {
      clearTimeout(timer)
      if (document.hidden) return
      const [turn, startMs] = [++latest, performance.now()]
      const result = await settled(load())
      if (turn !== latest || listening.signal.aborted) return
      setState(result)
      const [leastMs, mostMs] = pausesMs[pace]
      const pauseMs = Math.max(leastMs, (performance.now() - startMs) * pauseFactor)
      timer = window.setTimeout(start, Math.min(mostMs, pauseMs))
    }
    const start = (): void => void poll()
    for (const type of ['refresh', 'visibilitychange']) addEventListener(type, start, { signal: listening.signal })
    start()
    return () => {
      listening.abort()
      clearTimeout(timer)
    }
  }, [key])
  return state
}

export function useAnswer<Input extends object, Answer>(
  route: ApiRoute<Input, Answer>,
  input: NoInfer<Input>,
  pace?: Pace,
): Polled<Answer> {
  return usePolling(JSON.stringify([route.path, input]), () => call(route, input), pace)
}

const typingPauseMs = 400

/** Asks once when the input has stopped changing. Meanwhile, the former answer stays. Without input, it asks nothing. */
export function useDebounced<Input extends object, Answer>(
  route: ApiRoute<Input, Answer>,
  input: NoInfer<Input> | undefined,
): Polled<Answer> & { readonly isPending: boolean; readonly repeat: () => void } {
  const [state, setState] = useState<Polled<Answer> & { key?: string }>({})
  const [round, setRound] = useState(0)
  const key = JSON.stringify([input, round])
  useEffect(() => {
    if (input === undefined) return setState({})
    let isCurrent = true
    const ask = (): void => void settled(call(route, input)).then((result) => isCurrent && setState({ key, ...result }))
    const timer = setTimeout(ask, typingPauseMs)
    return () => {
      isCurrent = false
      clearTimeout(timer)
    }
  }, [key])
  return { ...(input && state), isPending: input !== undefined && state.key !== key, repeat: () => setRound(round + 1) }
}
