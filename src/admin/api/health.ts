import { z } from 'zod'
import { paths } from './paths.ts'
import { contractOf } from './route.ts'

const ready = {
  summary: 'Readiness check: 200 if the node accepts new clients, otherwise 503. It does not wait for other nodes',
  scope: 'public',
  answer: z.object({ ready: z.boolean(), state: z.string() }),
} as const

export const healthContract = contractOf(paths.health, () => ({
  ready,
  readyz: ready,
  live: {
    summary: 'Liveness check: responds as long as the process is working; restart the process if it does not respond',
    scope: 'public',
    answer: z.object({ live: z.literal(true) }),
  },
}))

export const openApiContract = contractOf(paths.openApi, () => ({
  read: {
    summary: 'Returns the OpenAPI 3.1 description of this API',
    scope: 'public',
    unversioned: true,
    answer: z.looseObject({ openapi: z.string() }),
  },
}))
