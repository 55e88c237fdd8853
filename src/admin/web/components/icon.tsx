import type { VNode } from 'preact'

/** Outlines in a square of 16, by the path of the page. */
const outlines: Readonly<Record<string, string>> = {
  '': 'M2 2v12h12M5 10l3-4 2 2 4-4',
  devices: 'M2 9h12v5H2zM5 11.5h.1M8 9V6.5M6 4.5a3 3 0 014 0M4 2.8a6 6 0 018 0',
  commands: 'M14 2L2 7l5 2 2 5zM7 9l7-7',
  desired: 'M8 2a6 6 0 100 12A6 6 0 008 2m0 3.5a2.5 2.5 0 100 5 2.5 2.5 0 000-5',
  clients: 'M4 4h8v8H4zM6 1v3m4-3v3M6 12v3m4-3v3M1 6h3m-3 4h3m8-4h3m-3 4h3',
  topics: 'M2 2h5M4 2v11h4M4 7h4m2 0h4m-4 6h4',
  subscriptions: 'M2 3h12L9.5 8.5V13l-3-1.5v-3z',
  retained: 'M4 2h8v12l-4-3-4 3z',
  cluster: 'M6 1h4v4H6zM1 11h4v4H1zm10 0h4v4h-4zM7 5l-3 6m5-6l3 6m-7 2h6',
  queues: 'M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3',
  exchanges: 'M2 8h12M6 8l3-5h5M6 8l3 5h5',
  delayed: 'M8 2a6 6 0 100 12A6 6 0 008 2m0 3v3l2 2',
  outputs: 'M7 2H2v12h5M6 8h8m-3-3l3 3-3 3',
  'dead-letters': 'M8 12H2V3h12v5M2 3l6 5 6-5m-3.5 7.5l4 4m0-4l-4 4',
  diagnostics: 'M1 8h3l2-5 4 10 2-5h3',
  access: 'M8 2a3 3 0 100 6 3 3 0 000-6M2 14c1-5 11-5 12 0',
  tokens: 'M5 8a3 3 0 100 6 3 3 0 000-6m2.2.8L14 2m-2.5 2.5l2 2',
  bans: 'M8 2a6 6 0 100 12A6 6 0 008 2M4 4l8 8',
  configuration: 'M2 4h12M2 8h12M2 12h12M5 2v4m6 0v4m-4 0v4',
  'test-client': 'M2 4l4 4-4 4m6 0h6',
}

export function Icon({ page }: { page: string }): VNode {
  return (
    <svg viewBox="0 0 16 16" aria-hidden="true">
      <path d={outlines[page] ?? 'M3 3h10v10H3z'} />
    </svg>
  )
}
