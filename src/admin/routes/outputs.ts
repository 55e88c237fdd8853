import { outputContract, type OutputSummary } from '../api/outputs.ts'
import type { ListPage } from '../api/pages.ts'
import { joinRewindEffects, joinSummaries, type OutputAdmin } from '../outputs/output-admin.ts'
import { combineExplanations } from '../outputs/why.ts'
import { withLetters, withLettersOfItems } from '../stored/waiting-letters.ts'
import { bind, type Route } from '../http/route.ts'

type Rewound = Awaited<ReturnType<OutputAdmin['rewind']>>

export function outputRoutes(admin: OutputAdmin): readonly Route[] {
  const hosts = ({ path }: { readonly path: { readonly name: string } }) => admin.nodesOf(path.name)
  const merge = joinSummaries
  return bind(outputContract, {
    list: {
      handle: ({ query }) => admin.list(query),
      supplement: withLettersOfItems('output'),
      withoutPayloads: (page: ListPage<OutputSummary>) => ({ ...page, items: page.items.map(summarized) }),
    },
    show: {
      hosts,
      merge,
      handle: ({ path }) => admin.show(path.name),
      supplement: withLetters('output'),
      withoutPayloads: summarized,
    },
    pause: { hosts, merge, handle: ({ path }) => admin.change(path.name, (output) => output.pause()) },
    resume: { hosts, merge, handle: ({ path }) => admin.change(path.name, (output) => output.resume()) },
    rewind: {
      hosts,
      merge: (a: Rewound, b: Rewound) => ({ ...merge(a, b), skippedUnsent: a.skippedUnsent + b.skippedUnsent }),
      handle: ({ path, body }) => admin.rewind(path.name, body.to),
    },
    rewindEffect: {
      hosts,
      merge: joinRewindEffects,
      handle: ({ path, query }) => admin.rewindEffect(path.name, query.to),
    },
    delete: async ({ path }) => ({ messages: await admin.delete(path.name) }),
    add: ({ path, body }) => admin.add(path.name, body).then(() => ({})),
    test: ({ path, body }) => admin.test(path.name, body),
    preview: ({ path, query }) => admin.preview(path.name, query.from, query.limit),
    why: {
      handle: async ({ body: { tenant, payload, ...sample } }) => ({
        outputs: await admin.why({ ...sample, payload: payload ?? '' }, tenant, payload !== undefined),
      }),
      combine: combineExplanations,
    },
  })
}

/** The full error may quote a payload, and the names of new fields are parts of one. */
function summarized({ newFields: _, ...output }: OutputSummary): OutputSummary {
  return {
    ...output,
    lastError: output.lastError && (output.lastErrorSummary ?? 'the inspect scope is required to see the reason'),
  }
}
