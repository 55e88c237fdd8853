import type { KeyPair, TlsSettings } from './contexts.ts'

/** The certificates of a listener. The default one is first, and has no hosts. A listener with pre-shared keys may have none. */
export function keyPairsOf(settings: TlsSettings): (KeyPair & { readonly hosts: readonly string[] })[] {
  const { cert, key, sni = [] } = settings
  return cert && key ? [{ ...settings, cert, key, hosts: [] }, ...sni] : []
}
