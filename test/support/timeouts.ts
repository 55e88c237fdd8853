/** Only ends a test that hangs. A busy machine can be many times slower than usual. */
export const testTimeoutMs = 300_000

/** The default of `expect.poll`, and the limit for `vi.waitFor`. It ends before the test does, so that the error shows the last value. */
export const pollTimeoutMs = testTimeoutMs - 60_000
