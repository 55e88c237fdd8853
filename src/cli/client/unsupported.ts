import { Option, type Command } from 'commander'
import { usageError } from '../io.ts'

// Flags of Mosquitto's clients that godwit does not support: what they are for, and what to use instead.
const psk = 'pre-shared keys are not supported: use --cert FILE --key FILE, or -u NAME --pw-file FILE over TLS'
const engine = 'OpenSSL engines are not supported: use a key in a file, --key FILE'
const flags: Record<string, string> = {
  '--psk <key>': psk,
  '--psk-identity <identity>': psk,
  '--tls-engine <engine>': engine,
  '--tls-engine-kpass-sha1 <hash>': engine,
  '--keyform <form>': engine,
  '-S': 'SRV lookups are not supported: name the broker with -h HOST -p PORT',
  '--mptcp': 'Multipath TCP is not supported: leave this out to use TCP',
  '--version': 'this is not supported after a command: use "godwit version"',
}

/** Lets a command explain these flags, in place of "unknown option". */
export function explainUnsupported(command: Command): Command {
  for (const [name, explanation] of Object.entries(flags)) {
    const option = new Option(name).hideHelp()
    command.addOption(option)
    command.on(`option:${option.name()}`, (value: string | null) => {
      // PEM is the default of Mosquitto, and the only format of keys that godwit reads.
      if (value === 'pem' && option.name() === 'keyform') return
      throw usageError(`${option.long ?? option.short}: ${explanation}`)
    })
  }
  return command
}
