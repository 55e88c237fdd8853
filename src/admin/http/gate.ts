import { hostOf } from '../../clients/connections/address.ts'
import type { HttpRequest, OpenHttpRequest } from '../../base/platform/http/server.ts'
import { localTarget } from '../dashboard/public-url.ts'
import { type ApiOptions, defaultBodyBytes } from './api.ts'
import { RequestAudit } from './audit.ts'
import { foreignHostPage, isPagePath, notFoundPage, outsideLanPage, wantsPage } from './error-pages.ts'
import { isAllowedHost, type ListenerNames } from './hosts.ts'
import { isInLan, outsideLan } from './lan.ts'
import { errorAnswer } from './responses.ts'

interface GateOptions extends ListenerNames, Pick<ApiOptions, 'audited'> {
  readonly lan: boolean
  readonly publicUrl: URL | undefined
}

type OpenRequest = (request: HttpRequest) => Promise<OpenHttpRequest>

/** Refuses clients from outside the local network before `open` sees them, and gives browsers pages in place of JSON errors. */
export function gated(options: GateOptions, open: OpenRequest): OpenRequest {
  return async (request) => {
    if (options.lan && !isInLan(request.remote)) return refusal(request, options)
    const opened = await open(request)
    return wantsPage(request) ? withPages(opened, request, options) : opened
  }
}

function refusal(request: HttpRequest, { audited }: GateOptions): OpenHttpRequest {
  new RequestAudit(audited, request).failed(outsideLan)
  const { status, code, message, headers } = outsideLan
  const answer = wantsPage(request)
    ? outsideLanPage(hostOf(request.remote))
    : errorAnswer(status, code, message, headers)
  return { bodyBytes: defaultBodyBytes, answer: () => Promise.resolve(answer) }
}

function withPages(opened: OpenHttpRequest, { header, target }: HttpRequest, options: GateOptions): OpenHttpRequest {
  const { publicUrl } = options
  return {
    bodyBytes: opened.bodyBytes,
    async answer(body) {
      const answer = await opened.answer(body)
      const { status } = answer
      if (status === 403 && !isAllowedHost(header('host'), options, publicUrl)) return foreignHostPage(header('host'))
      // Without a log-in, the API answers 401 also for a path that does not exist.
      return (status === 401 || status === 404) && isPagePath(localTarget(target, publicUrl))
        ? notFoundPage(publicUrl)
        : answer
    },
  }
}
