/**
 * One part of a reload. Everything that can fail, such as reading a file or compiling rules, happens while the list of steps is
 * built, which changes nothing. `apply` only puts the result to use.
 */
export type ReloadStep = readonly [part: string, apply: () => void]

/**
 * Applies all steps in one turn, so that no client sees a mixture of two configurations. Only a bug makes a step throw. The
 * others still run then, because it must not leave a revoked client connected.
 * @throws AggregateError whose message names the parts that have failed
 */
export function applySteps(steps: readonly ReloadStep[]): void {
  const errors: Error[] = []
  for (const [part, apply] of steps) {
    try {
      apply()
    } catch (cause) {
      errors.push(new Error(`${part}: ${(cause as Error).message}`, { cause }))
    }
  }
  if (errors.length > 0) throw new AggregateError(errors, errors.map(({ message }) => message).join('; '))
}
