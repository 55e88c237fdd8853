import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { Polled } from '../polling.ts'
import type { PageView } from '../router.ts'
import { Loaded } from './display.tsx'

// The names of the files change with each release, and a browser does not repeat a failed import.
const failure = 'This page cannot be loaded, because the broker is not responding or was upgraded. Reload the page.'

/** A page whose code the browser loads when it is first opened. */
export function onDemand(load: () => Promise<PageView>): PageView {
  let loaded: Polled<PageView> = {}
  return function OnDemand({ query }): VNode {
    const [state, setState] = useState(loaded)
    useEffect(() => {
      load().then(
        (data) => setState((loaded = { data })),
        () => setState({ error: failure }),
      )
    }, [])
    return <Loaded from={state}>{(View) => <View query={query} />}</Loaded>
  }
}
