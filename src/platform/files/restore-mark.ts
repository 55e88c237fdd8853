/** An empty file in the data directory: see `Recovered.restoreMark`. */
export const restoreMarkName = 'restored'
