import { pathToFileURL } from 'node:url'

/** Runs a module of the user. @returns its exports; for CommonJS and for a default export, also the members of that object */
export async function importFile(path: string): Promise<Record<string, unknown>> {
  const module = (await import(pathToFileURL(path).href)) as Record<string, unknown>
  const { default: whole = {}, 'module.exports': _whole, ...named } = module
  const all: Record<string, unknown> = { ...named, ...(isPlainObject(whole) ? whole : { default: whole }) }
  // Compilers add this marker to CommonJS.
  const { __esModule: _marker, ...exported } = all
  return exported
}

/** The methods of a class instance would not be found among its members. */
function isPlainObject(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || prototype === Object.prototype
}
