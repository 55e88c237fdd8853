/** 0.4.0 lists a rule of a file without its clients, so such a rule cannot be reviewed. */
export function withListedClients<Rule extends { readonly clients?: unknown }>(rules: readonly Rule[]): Rule[] {
  return rules.filter(({ clients }) => clients !== undefined)
}
