import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import { ClusterDirectory, fileNames, type Rotation, writeAuthority, writeJoinSecret } from './cluster-directory.ts'
import { isConfirmed, KeySurvey, type MemberKeys } from './key-survey.ts'
import { keepingAccess, removeSecret, writeSecret } from './secret-files.ts'

// Replaces the authority of a cluster. Nodes that are one step apart accept each other, so a step is written only
// when every member has confirmed the previous one:
//
//   step      nodes trust    their certificates are from
//   prepare   old and new    old
//   switch    old and new    new
//   finish    new            new

export const rotationSteps = ['prepare', 'switch', 'finish'] as const
export type RotationStep = (typeof rotationSteps)[number]

/** A step that is not possible now. Nothing was changed. */
class RotationRefusal extends Error {
  override readonly name = 'RotationRefusal'
}

export function nextStep({ rotation }: ClusterDirectory): RotationStep {
  if (!rotation) return 'prepare'
  return rotation.step === 'prepare' ? 'switch' : 'finish'
}

/** The step that the directory is at; `finish` if no rotation is in progress. */
export function lastStep({ rotation }: ClusterDirectory): RotationStep {
  return rotation?.step ?? 'finish'
}

export interface RotationOptions {
  /** Cluster addresses to ask, besides those that the directory records. */
  readonly join: readonly string[]
  /** Nodes that get no certificate of the new authority. */
  readonly without: readonly string[]
}

export interface RotationStatus {
  readonly directory: ClusterDirectory
  /** How far each is with the last step of the directory. */
  readonly members: readonly MemberKeys[]
}

/** Asks the running nodes, and changes nothing. @throws ClusterIdentityError, RotationRefusal */
export async function rotationStatus(path: string, seeds: readonly string[]): Promise<RotationStatus> {
  const directory = new ClusterDirectory(path)
  const survey = await KeySurvey.open(directory, { seeds, excluded: directory.excluded, excluding: [] })
  return { directory, members: await reached(survey) }
}

/**
 * Writes a step to the directory if all members confirm the previous one, and asks them to apply it. Repeating the last step
 * keeps its keys, so that copies of the directory stay valid.
 * @throws ClusterIdentityError, RotationRefusal
 */
export async function rotateKey(path: string, step: RotationStep, options: RotationOptions): Promise<RotationStatus> {
  const before = new ClusterDirectory(path)
  const isRepeat = step === lastStep(before) && (step !== 'finish' || wasRotated(before))
  if (!isRepeat && step !== nextStep(before))
    throw new RotationRefusal(`the next step is ${nextStep(before)}, not ${step}`)
  // A node that an earlier rotation excluded may have joined again.
  const earlier = step === 'prepare' && !isRepeat ? [] : before.excluded
  const added = [...new Set(options.without)].filter((node) => !earlier.includes(node))
  const survey = await KeySurvey.open(before, { seeds: options.join, excluded: earlier, excluding: added })
  const found = await reached(survey)
  for (const name of added) checkExclusion(name, found, step === 'finish' || before.rotation?.step === 'switch')
  if (!isRepeat) {
    const members = await survey.apply()
    if (!members.every(isConfirmed)) return { directory: before, members }
  }

  const keepAccess = keepingAccess(join(path, fileNames.key))
  if (!isRepeat || added.length > 0) {
    // Written even if empty, so that it replaces the list in a copy.
    writeSecret(join(path, fileNames.excluded), [...earlier, ...added].map((node) => `${node}\n`).join(''))
    for (const node of added) if (before.nodes().includes(node)) removeSecret(join(path, fileNames.nodes, node))
  }
  if (!isRepeat) await writeStep(before, step)
  if (step === 'finish') removeSecret(join(path, fileNames.rotation))
  const directory = new ClusterDirectory(path)
  keepAccess(directory.sharedFiles().map((name) => join(path, name)))
  return { directory, members: await survey.of(directory).then((next) => next.apply()) }
}

async function reached(survey: KeySurvey): Promise<MemberKeys[]> {
  const members = await survey.ask()
  if (survey.hasAnswers) return members
  const faults = survey.faults()
  const why = faults.length > 0 ? faults.join('; ') : 'no node has recorded its address in this directory'
  throw new RotationRefusal(
    `cannot reach the cluster (${why}). Start the nodes, run this command on a directory that a node uses, or specify a node's cluster address with --join HOST:PORT`,
  )
}

/** @param isSwitched the new key already issues certificates */
function checkExclusion(name: string, members: readonly MemberKeys[], isSwitched: boolean): void {
  const found = members.find(({ node }) => node === name)
  if (!found) throw new RotationRefusal(`--without: no node is named ${name}`)
  if (!isSwitched) return
  if (found.hasCurrentCertificate)
    throw new RotationRefusal(`--without: ${name} already has a certificate from the new key: finish, and rotate again`)
  // It could return as a member that still accepts the old key.
  if (found.hasCurrentCertificate === undefined && found.isMember)
    throw new RotationRefusal(
      `--without: ${name} may already have a certificate from the new key: start it, or first remove it with godwit cluster evict. To revoke its certificate, rotate again afterwards`,
    )
}

async function writeStep(directory: ClusterDirectory, step: RotationStep): Promise<void> {
  const { root, rotation } = directory
  const { certificate, key } = rotation ?? (await directory.makeSuccessor())
  // First, because running nodes issue no certificates between its change and their applying the step.
  writeJoinSecret(root)
  if (step === 'finish') return writeAuthority(root, { certificate, key })
  const previous = rotation?.previous ?? directory.certificate
  const written: Rotation = { step, certificate, key, previous }
  writeSecret(join(root, fileNames.rotation), `${JSON.stringify(written)}\n`)
}

/** Only the name of the first authority has no suffix. */
function wasRotated({ certificate, clusterId }: ClusterDirectory): boolean {
  return !new X509Certificate(certificate).subject.endsWith(clusterId)
}
