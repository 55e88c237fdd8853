const replaceKey =
  'copy the current cluster directory to it or run godwit cluster join there with a new token, and start it again'

const remedies = {
  // An outdated node stops by itself, unless the key was rotated by 0.9.0, or in two copies of the directory.
  'other-key':
    'one of the two nodes has missed a key rotation. To see which, ' +
    `run godwit cluster rotate-key status where the key was rotated. Stop the outdated node, ${replaceKey}`,
  'other-cluster':
    'check the address, and give all nodes copies of one cluster directory: each godwit cluster init creates a separate cluster',
  'certificate-dates':
    'check the clocks of both machines; if they are right, restart that node with --cluster DIR or a new --join-token',
  closed:
    "that node's log says why. If this node has missed a key rotation (see godwit cluster rotate-key status where the key " +
    `was rotated) or its certificate has expired, stop this node, ${replaceKey}`,
  release: 'upgrade the node that runs the older release',
  rejected: 'give each running node a unique name and its own data directory, and restart the one that was rejected',
} as const

/** Why there is no link to an address at which a node responds. It may be unauthenticated, so it is only for reports. */
export interface LinkFault {
  readonly reason: string
  /** "It" is the other node. */
  readonly text: string
  readonly remedy: string
}

export function linkFault(reason: keyof typeof remedies, text: string): LinkFault {
  return { reason, text, remedy: remedies[reason] }
}

/** `Net.dial` has reached a node, and does not accept its certificate. */
export class LinkFaultError extends Error {
  override readonly name = 'LinkFaultError'

  constructor(readonly fault: LinkFault) {
    super(fault.text)
  }
}
