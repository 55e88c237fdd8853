// main.ts loads this before everything else, so it imports nothing that an old version of Node could lack.

/** The oldest major version that godwit runs on; `engines` in package.json says the same. */
export const oldestNode = 26

/** @param version of Node, such as 18.20.4. @returns what to tell the user when it is too old */
export function nodeVersionFault(version: string): string | undefined {
  if (Number.parseInt(version) >= oldestNode) return undefined
  return `godwit needs Node.js ${oldestNode} or newer, but this is ${version}`
}
