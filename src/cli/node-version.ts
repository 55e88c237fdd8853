// main.ts loads this before everything else, so it imports nothing that an old version of Node could lack.

/** The oldest version that godwit runs on; `engines` in package.json says the same. */
export const oldestNode = '26.4'

/** @param version of Node, such as 18.20.4. @returns what to tell the user when it is too old */
export function nodeVersionFault(version: string): string | undefined {
  if (rankOf(version) >= rankOf(oldestNode)) return undefined
  return `godwit needs Node.js ${oldestNode} or newer, but this is ${version}`
}

function rankOf(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number)
  return major * 1000 + minor
}
