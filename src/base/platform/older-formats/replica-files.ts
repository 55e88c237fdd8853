/** The name of the handover file in 0.7.0. That manual told operators to delete it, so the file with the check has another name now. */
export const oldHandoverName = 'handed-over'

/** The marker in the file `replica-history`. Development versions of 0.5.0 wrote the key `marker` instead of `mark`. */
export function markerOf(
  history: { readonly mark?: string; readonly marker?: string } | undefined,
): string | undefined {
  return history?.mark ?? history?.marker
}
