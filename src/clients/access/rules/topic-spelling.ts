// Syntax of other brokers, which is literal text in the topic of a rule.

// `%C3` is a percent-encoded byte, and `{1f3e-…}` an id.
export const foreignPlaceholder =
  /\$\{[^}]{0,60}\}|\{\{? ?[a-zA-Z_.:-]{1,60} ?\}\}?|<(user|client)[\w-]{0,20}>|(?<=^|\/)\$(user(_?name)?|client_?[iI][dD])(?=\/|$)|%[UC](?![0-9a-fA-F])|(?<=^|\/)%[abd-tv-zA-Z](?=\/|$)/

export const foreignWildcard = /(?<=^|\/)\*|\*(?=\/|$)|(?<=\.)\*(?=\.)|(?<=^|[/.])>$/

/**
 * Why a deny rule from a token, an HTTP service or a database would leave its topics open.
 * @param user the issuer may have inserted this name, and that of a certificate can contain a comma or `*`
 */
export function openDenialFault(topic: string, user = ''): string | undefined {
  const text = user === '' ? topic : topic.replaceAll(user, 'u')
  const wildcard = foreignWildcard.exec(text)?.[0]
  if (wildcard !== undefined) return `${wildcard} is not an MQTT wildcard, so write + or #`
  if (foreignPlaceholder.test(text)) return 'its placeholder is not replaced, so write the name itself, or +'
  return /[,;]/.test(text)
    ? 'a comma or semicolon does not separate topics, so list each one, or write + for that level'
    : undefined
}
