import { createContext, type VNode } from 'preact'
import { useContext, useEffect, useState } from 'preact/hooks'
import { api } from '../api/index.ts'
import type { LiveEvent } from '../api/dashboard.ts'
import { belowPage, call } from './api.ts'
import type { Parent } from './components/display.tsx'
import { useIsLimited } from './login.tsx'

interface Live {
  /** The latest one. */
  readonly sample?: LiveEvent
  readonly isLost: boolean
}

const retryMs = 3000
const initial: Live = { isLost: false }
const Current = createContext(initial)

export function useLive(): Live {
  return useContext(Current)
}

/** Receives the figures of all nodes. Hidden tabs do not, as a browser opens only six connections to a server. */
export function LiveStats({ children }: Parent): VNode {
  const [live, setLive] = useState(initial)
  const isLimited = useIsLimited()
  useEffect(() => {
    if (isLimited) return setLive(initial)
    let source: EventSource | undefined
    let timer: number | undefined
    const close = (): void => {
      source?.close()
      clearTimeout(timer)
    }
    const open = (): void => {
      close()
      if (document.hidden) return
      source = new EventSource(belowPage(api.live.feed.path))
      source.onmessage = ({ data }: MessageEvent<string>) =>
        setLive({ sample: JSON.parse(data) as LiveEvent, isLost: false })
      source.onerror = () => {
        close()
        setLive(({ sample }) => ({ sample, isLost: true }))
        // An EventSource does not report the status, so this request finds out whether the log-in has ended.
        call(api.logIn.show, {}).catch(() => {})
        timer = window.setTimeout(open, retryMs)
      }
    }
    addEventListener('visibilitychange', open)
    open()
    return () => {
      removeEventListener('visibilitychange', open)
      close()
    }
  }, [isLimited])
  return <Current.Provider value={live}>{children}</Current.Provider>
}
