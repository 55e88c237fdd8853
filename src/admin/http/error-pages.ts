import { apiPrefix } from '../api/paths.ts'
import type { HttpAnswer, HttpRequest } from '../../base/platform/http/server.ts'

// The answers for a person who has typed an address into a browser. Strangers get them too, so they name no address or
// name of this machine.

/** Whether a browser is opening a page. Some HTTP libraries also accept text/html by default, but send a token. */
export function wantsPage({ method, header }: HttpRequest): boolean {
  return (
    method === 'GET' &&
    /\btext\/html\b/i.test(header('accept') ?? '') &&
    !/^bearer /i.test(header('authorization') ?? '')
  )
}

/** Whether a path is outside of the admin API, whose errors stay JSON. */
export function isPagePath(target: string): boolean {
  return !target.startsWith(apiPrefix) && target.split('?', 1)[0] !== '/metrics'
}

export function foreignHostPage(host = ''): HttpAnswer {
  return page(403, 'Host name not allowed', [
    `The godwit dashboard does not accept the host name <code>${escaped(host.slice(0, 300))}</code>. This check keeps other websites from reaching it.`,
    "Use the broker's IP address, or the link that <code>godwit dashboard</code> prints on its machine. With <code>admin.listen: lan</code>, that machine's host name works too, as in <code>raspberrypi.local</code>.",
    'For any other name, and behind a reverse proxy, set <code>admin.publicUrl</code> to the address of this page, and restart the broker.',
  ])
}

export function outsideLanPage(address: string): HttpAnswer {
  return page(403, 'Local network only', [
    `The godwit dashboard is available only from its local network (<code>admin.listen: lan</code>), and your address <code>${escaped(address)}</code> is not private.`,
    'Connect from that network, or through a VPN or an SSH tunnel. For access from the Internet, put a reverse proxy with HTTPS in front of the broker, and set <code>admin.publicUrl</code>.',
  ])
}

export function notFoundPage(publicUrl: URL | undefined): HttpAnswer {
  return page(404, 'Page not found', [
    `There is no page at this address. <a href="${escaped(publicUrl?.href ?? '/')}">Open the godwit dashboard</a>.`,
  ])
}

const headers = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': "default-src 'none'; frame-ancestors 'none'",
  'cache-control': 'no-store',
  'x-content-type-options': 'nosniff',
  connection: 'close',
}

/** @param paragraphs HTML */
function page(status: number, title: string, paragraphs: readonly string[]): HttpAnswer {
  const lines = [
    '<!doctype html>',
    '<html lang="en">',
    '<meta name="viewport" content="width=device-width, initial-scale=1">',
    '<meta name="color-scheme" content="light dark">',
    `<title>${title} · godwit</title>`,
    `<main><h1>${title}</h1>`,
    ...paragraphs.map((text) => `<p>${text}</p>`),
    '</main></html>\n',
  ]
  return { status, headers, body: lines.join('\n') }
}

function escaped(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`)
}
