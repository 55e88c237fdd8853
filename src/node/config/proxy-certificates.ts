import type { FileAuth } from './auth-schema.ts'
import type { RequestedListener } from './listeners.ts'
import type { Problem } from './problem.ts'

/** Adds a mistake to `problems` for each listener whose `proxyCertificates` cannot work. @param general the section `auth` */
export function checkProxyCertificates(
  listeners: readonly RequestedListener[],
  general: FileAuth | undefined,
  problems: Problem[],
): void {
  for (const { proxyCertificates, proxy, tls, auth, where } of listeners) {
    if (!proxyCertificates) continue
    const wrong = (message: string): void => void problems.push({ ...where('proxyCertificates'), message })
    if (!proxy)
      wrong('requires the addresses of the proxies that are trusted to pass certificate names: proxy: [ADDRESS]')
    if (tls?.requestCert)
      wrong("cannot be combined with tls.requestCert, because a connection would also have the proxy's certificate")
    if (tls?.psk) wrong("cannot be combined with tls.psk, because a connection would also have the proxy's identity")
    const name = (auth ?? general)?.certificate?.user ?? 'cn'
    if (name !== 'cn')
      wrong(`a PROXY header carries only the common name, so auth.certificate.user must be cn, not ${name}`)
  }
}
