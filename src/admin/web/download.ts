/** Saves a CSV file through the browser. */
export function download(name: string, text: string): void {
  const href = URL.createObjectURL(new Blob([text], { type: 'text/csv' }))
  Object.assign(document.createElement('a'), { href, download: name }).click()
  // A browser may read the content after the click has returned.
  setTimeout(() => URL.revokeObjectURL(href), 60_000)
}
