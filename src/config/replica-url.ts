import { parsePostgresUrl, PostgresUrlError } from '../platform/postgres/url.ts'

/** Takes the password out of the URL of a database. A string says what is wrong, without quoting the URL. */
export function splitPassword(text: string): { readonly url: string; readonly password: string | undefined } | string {
  try {
    const { shown, password } = parsePostgresUrl(text)
    return { url: shown, password }
  } catch (error) {
    if (error instanceof PostgresUrlError) return error.message
    throw error
  }
}
