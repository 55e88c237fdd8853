import { once } from 'node:events'
import { createServer, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { onTestFinished } from 'vitest'
import { readAdminUrl } from '../../src/base/platform/files/admin-files.ts'
import type { AdministeredBroker } from './administered.ts'

/** A proxy for the REST API of a broker, which cuts off the selected requests. @returns its address for `--admin` */
export async function failingProxy(
  { data }: AdministeredBroker,
  fails: (url: string, body: Record<string, unknown>) => boolean,
  loses: 'request' | 'answer' = 'request',
): Promise<string> {
  const target = new URL((await readAdminUrl(data))!)
  const server = createServer((incoming, response) => {
    const { url = '', method, headers } = incoming
    void text(incoming).then((body) => {
      const isCut = fails(url, JSON.parse(body || '{}') as Record<string, unknown>)
      if (isCut && loses === 'request') return void response.destroy()
      request(new URL(url, target), { method, headers: { ...headers, host: target.host } }, (answer) =>
        isCut
          ? answer.resume().on('end', () => response.destroy())
          : answer.pipe(response.writeHead(answer.statusCode!, answer.headers)),
      ).end(body)
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void server.close())
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
}
