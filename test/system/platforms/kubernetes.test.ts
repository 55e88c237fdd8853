import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { root, temporary } from '../../support/program.ts'
import { type ControlPlane, startControlPlane } from './control-plane.ts'
import { outputOf, setupTimeoutMs } from './support.ts'

const chart = join(root, 'deploy/helm/godwit')
const image = '--set=image.repository=godwit'
const patient = { timeout: 60_000, interval: 1000 }
const long = { timeout: setupTimeoutMs }

/** The chart of 0.6.0, which has OrderedReady. */
async function earlierChart(): Promise<string> {
  const file = join(temporary(), 'godwit.tgz')
  await outputOf('git', ['archive', `--output=${file}`, '69f5694a:deploy/helm'])
  return file
}

/** One field of the metadata of each pod that has this field. */
async function pods(kubectl: ControlPlane['kubectl'], field = 'name'): Promise<string[]> {
  const text = await kubectl('get', 'pods', `--output=jsonpath={.items[*].metadata.${field}}`)
  return text.split(' ').filter(Boolean)
}

test('pods are created, replaced and removed while the first one is not ready', long, async (context) => {
  const { helm, kubectl } = await startControlPlane(context)
  await helm('install', 'godwit', chart, image)
  await expect.poll(() => pods(kubectl), patient).toEqual(['godwit-0', 'godwit-1', 'godwit-2'])
  await kubectl('delete', 'pod', 'godwit-2')
  await expect.poll(() => pods(kubectl), patient).toContain('godwit-2')
  await helm('upgrade', 'godwit', chart, '--reuse-values', '--set=replicaCount=5')
  await expect.poll(() => pods(kubectl), patient).toHaveLength(5)

  // A finalizer keeps a pod that is being deleted, as its drain would.
  await kubectl('patch', 'pod', 'godwit-3', 'godwit-4', '--patch={"metadata":{"finalizers":["example.com/drain"]}}')
  await helm('upgrade', 'godwit', chart, '--reuse-values', '--set=replicaCount=3')
  await expect.poll(() => pods(kubectl, 'deletionTimestamp'), patient).toHaveLength(2)
  const scale = '--raw=/apis/apps/v1/namespaces/default/statefulsets/godwit/scale'
  const seenByHook = await kubectl('get', scale, '--as=system:serviceaccount:default:godwit')
  expect(JSON.parse(seenByHook)).toMatchObject({ spec: { replicas: 3 } })
})

test('an installation of 0.6.0 upgrades, and changes its policy without losing a pod', long, async (context) => {
  const { helm, kubectl } = await startControlPlane(context)
  const policy = (): Promise<string> =>
    kubectl('get', 'statefulset', 'godwit', '--output=jsonpath={.spec.podManagementPolicy}')
  const orphanPods = (): Promise<string> => kubectl('delete', 'statefulset', 'godwit', '--cascade=orphan')
  const applyTemplate = async (...values: string[]): Promise<void> => {
    const file = join(temporary(), 'objects.yaml')
    writeFileSync(file, await helm('template', 'godwit', chart, image, ...values))
    await kubectl('apply', '--dry-run=server', `--filename=${file}`)
  }
  await helm('install', 'godwit', await earlierChart(), image)
  await expect.poll(() => pods(kubectl), patient).toEqual(['godwit-0'])
  await expect(applyTemplate()).rejects.toThrow('updates to statefulset spec')
  await applyTemplate('--set=podManagementPolicy=OrderedReady')
  for (const values of ['--reset-then-reuse-values', image]) {
    expect(await helm('upgrade', 'godwit', chart, values)).toContain('--cascade=orphan')
    expect(await policy()).toBe('OrderedReady')
  }

  const before = await pods(kubectl, 'uid')
  expect(before).toHaveLength(1)
  await orphanPods()
  await applyTemplate()
  await helm('upgrade', 'godwit', chart, '--reuse-values', '--set=podManagementPolicy=Parallel')
  await expect.poll(() => pods(kubectl), patient).toHaveLength(3)
  expect(await pods(kubectl, 'uid')).toContain(before[0])
  expect(await helm('upgrade', 'godwit', chart, image)).not.toContain('--cascade=orphan')

  await orphanPods()
  await helm('rollback', 'godwit', '1')
  expect(await policy()).toBe('OrderedReady')
})
