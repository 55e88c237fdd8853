// @run full
import { expect, onTestFinished, test } from 'vitest'
import { bySize } from '../../support/size.ts'
import { device } from './broker.ts'
import { press, rows, shows, useBrowser } from './browser.ts'
import { startFleet } from './fleet.ts'

useBrowser()

type Live = { nodes: { unmatchedSys: number }[] }

const configuration = `
queues:
  jobs: { filter: 'jobs/#', maxMessages: 3, overflow: reject, node: b }
outputs:
  archive: { filter: 'plant/#', to: topic, topic: "'archive/' + levels[1]" }
`

test(
  'history after a reload, ranges in the URL, from an alarm to its cause, and a dead node',
  { tags: ['full'] },
  async () => {
    const { ui, cluster, urls, login } = await startFleet(configuration)
    const { page } = ui
    await expect
      .poll(async () =>
        (await cluster.node('a').ask<Live>('/v1/live/sample')).nodes.every((one) => one.unmatchedSys > 0),
      )
      .toBe(true)
    await page.reload()
    await shows(ui.card('Published messages'), '0 since the start None yet.')
    await shows(
      rows(ui.card('Nodes')),
      /^a serving \d+\.\d+\.\d+ \d+ (s|min) .* free of .* tcp:\/\/127.* b serving .* c serving/,
    )

    await device(urls.b, 'control-room', 'plant/#', login)
    const gateway = await device(urls.c, 'gateway', undefined, login)
    const timer = setInterval(() => gateway.publish('plant/line-1', '21.5', () => {}), 100)
    onTestFinished(() => clearInterval(timer))
    await shows(ui.card('Connections'), 'clients 2 sessions 2')
    await shows(ui.card('Messages / s'), /in [1-9]/)

    await ui.card('Connections').scrollIntoViewIfNeeded()
    const { x, y, width } = (await ui.card('Connections').locator('.u-over').boundingBox())!
    await page.mouse.move(x + width / 2, y + 10)
    await page.mouse.down()
    await page.mouse.move(x + width + 5, y + 10, { steps: 3 })
    await page.mouse.up()
    await page.mouse.move(0, 0)
    await expect.poll(() => page.url()).toMatch(/#\/\?from=\d+&to=\d+$/)
    // This range has ended before the reload, so only the broker can have its values.
    await page.reload()
    await shows(ui.card('Connections'), /clients \d/)
    await press(ui.main, '24h')
    await shows(ui.main, 'a value each 2 min')
    expect(page.url()).toMatch(/#\/\?range=24h$/)
    await page.goBack()
    await shows(ui.main, 'a value each 1 s')

    for (const job of ['1', '2', '3']) await gateway.publishAsync('jobs/resize', job, { qos: 1 })
    await shows(ui.card('Active alarms'), '$queue/jobs is full')
    await ui.follow('Queue jobs')
    await shows(ui.card('Backlog'), 'messages 3 in flight 0')
    await ui.follow('Outputs', 'archive')
    await shows(ui.card('Messages / s'), /received [1-9]\S* sent [1-9]/)

    await ui.follow('Overview')
    clearInterval(timer)
    await gateway.endAsync()
    await cluster.node('c').kill()
    const red = ui.card('Nodes').locator('tr.bad')
    await shows(red, /^c (unreachable|dead) –/)
    await ui.inspect('overview-dead-node', 'no history from node c')
    await shows(ui.main, 'Results are incomplete. No response from node c.')
    if (bySize(false, true)) {
      await shows(ui.card('Active alarms'), /node c is unreachable What to do: .* on node a, b/)
      expect(await ui.card('Active alarms').getByText('node c is unreachable').count()).toBe(1)
    }
    await ui
      .card('Active alarms')
      .getByRole('link', { name: /^(Evict node|Node) c$/ })
      .first()
      .click()
    await shows(page.locator('h1'), 'Cluster')
    await shows(red.locator('mark'), /^c$/)
    await shows(red, /^c (unreachable|dead) –/)
    // It takes some seconds more until the node counts as dead.
    if (bySize(true, false)) return
    await ui.act(red, 'Evict', 'Node c was evicted')
    await shows(red, /^$/)
  },
)
