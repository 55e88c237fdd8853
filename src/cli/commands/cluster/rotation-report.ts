import type { ClusterDirectory } from '../../../base/platform/identity/cluster-directory.ts'
import {
  lastStep,
  nextStep,
  type RotationStatus,
  type RotationStep,
} from '../../../base/platform/identity/key-rotation.ts'
import { isConfirmed, type KeyState, type MemberKeys } from '../../../base/platform/identity/key-survey.ts'
import { CliError, Exit, type Io, note } from '../../support/io.ts'
import { printRecord } from '../../support/output.ts'

export interface RotationRequest {
  readonly step: RotationStep | 'status'
  readonly without: readonly string[]
  readonly json: boolean
  /** The command line that takes a step with the same directory and addresses. */
  readonly commandFor: (step: RotationStep) => string
}

const labels: Record<KeyState, string> = {
  confirmed: 'up to date',
  excluded: 'excluded',
  'not-applied': 'has not applied the step',
  'needs-copy': 'needs a copy of the files',
  ahead: 'is a step ahead',
  'other-key': 'uses another key',
  starting: 'is starting',
  unreachable: 'unreachable',
}

/** Prints the state of each node, and what to do next. @throws CliError unless every member has confirmed */
export function printRotation(io: Io, { directory, members }: RotationStatus, request: RotationRequest): void {
  const { step, without, json, commandFor } = request
  const [last, next] = [lastStep(directory), nextStep(directory)]
  const waiting = members.filter((member) => !isConfirmed(member))
  if (json) {
    const nodes = members.map(({ node, state }) => ({ node, updated: state === 'confirmed', state }))
    printRecord(io, { next, confirmed: waiting.length === 0, nodes })
  } else for (const { node, state } of members) io.stdout.write(`${node}\t${labels[state]}\n`)
  for (const { node, state } of members) if (state === 'excluded') note(io, exclusionNote(node, directory, io))

  if (waiting.length === 0) {
    if (json) return
    if (directory.rotation) return note(io, `every member has confirmed ${last}; next step: ${commandFor(next)}`)
    const outcome = step === 'finish' ? 'the rotation is finished' : 'no rotation is in progress'
    const who = members.some(({ state }) => state === 'excluded') ? 'every other member' : 'every member'
    return note(io, `${outcome}: ${who} accepts only the key in ${directory.root}`)
  }
  for (const member of waiting) {
    const where = member.address === undefined ? '' : ` (${member.address})`
    const problem = member.problem === undefined ? '' : `${member.problem}; `
    note(io, `node ${member.node}${where}: ${problem}${remedyFor(member, directory, io)}`)
  }
  const names = waiting.map(({ node }) => node).join(', ')
  const risk = directory.rotation ? '' : ', and may accept a different key'
  const previous = directory.rotation ? `the ${last} step` : 'the key in this directory'
  const unconfirmed = `these nodes have not confirmed ${step === last ? `the ${last} step` : previous}${risk}: ${names}`
  const flags = without.map((node) => ` --without ${node}`).join('')
  const notTaken = step === 'status' || step === last ? '' : `${step} was not started, because `
  const again =
    step === 'status' && !directory.rotation
      ? ''
      : `. Afterwards, run: ${commandFor(step === 'status' ? last : step)}${flags}`
  throw new CliError(Exit.refused, `${notTaken}${unconfirmed}${again}`)
}

/** A node cannot verify a key that it has missed, so it cannot tell by itself that it must not serve. */
function exclusionNote(node: string, directory: ClusterDirectory, io: Io): string {
  const when = directory.rotation ? 'after the finish step, ' : ''
  return (
    `node ${node} is excluded: keep it stopped until it has the new key. With the old key it cannot link to the other nodes, but still accepts clients, with outdated users and ACL rules. ` +
    `To bring it back, ${when}copy the files in ${directory.root} to its cluster directory, or run ${io.invocation} cluster join there with a new token, and then start it`
  )
}

function remedyFor({ node, state, directory: own, isMember }: MemberKeys, directory: ClusterDirectory, io: Io): string {
  const copy = `copy ${directory.sharedFiles().join(', ')} from ${directory.root} to ${own ?? 'its cluster directory'} on its machine`
  const rejoin = `stop it, run ${io.invocation} cluster join there with a new token, and start it`
  switch (state) {
    case 'needs-copy':
      return copy
    case 'not-applied':
      return own === undefined
        ? `repeat the step when the nodes with a cluster directory are up to date. If that fails, ${rejoin}`
        : 'its directory has the files, so repeat the step or restart the node'
    case 'ahead':
      return `its directory ${own} is further along in the rotation than this one, so run the command there`
    case 'other-key':
      return `if you have rotated the key in another directory, run the command there. Otherwise ${copy}, and restart it. If it has no cluster directory, ${rejoin}`
    case 'starting':
      return 'wait until it has joined the cluster'
    case 'unreachable':
      return isMember
        ? `start it, and check that this machine can reach its cluster port. If it is lost, add --without ${node}, and do not start it again with the old key`
        : `it has a certificate, but is not a running member. Start it, or add --without ${node}`
    case 'confirmed':
    case 'excluded':
      return 'nothing to do'
  }
}
