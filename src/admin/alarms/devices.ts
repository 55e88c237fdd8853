import type { LostGateway, Outage } from '../../fleet/devices/census.ts'
import type { AttributeValue, ListGap } from '../../fleet/devices/device.ts'
import type { ValueOutage } from '../../fleet/devices/value-outages.ts'
import { pastedArgument } from '../../base/message/pasted-argument.ts'
import { equalsCondition } from '../api/attribute-conditions.ts'
import { definedOnly } from '../../base/util/defined-only.ts'
import { connectedText, gapRemedy, gapSubject } from '../devices/gaps.ts'
import { type AlarmCause, maxPerKind, namesText, shortened } from './alarm.ts'
import { plural } from '../../base/util/quantities.ts'

const remedy =
  'check what they have in common (godwit devices summary --state silent --by ATTRIBUTE); ' +
  'devices that are locked out are in the state refused; ' +
  'if such pauses are normal, raise devices.silentAfter'

export function deviceAlarms(outages: readonly Outage[]): AlarmCause[] {
  // Two more than fit are enough for the alarm that stands for the others.
  return outages.slice(0, maxPerKind + 2).map(({ group, tenant, isOfAll, silent, of }) => {
    const names = definedOnly({ group: group && shortened(group), tenant })
    const places = [
      ...(names.group === undefined ? [] : [`in group ${names.group}`]),
      ...(group === undefined && !isOfAll ? ['without a group'] : []),
      ...(tenant === undefined ? [] : [`of ${namesText({ tenant })}`]),
    ]
    const flags = Object.entries(names).map(([flag, name]) => ` --${flag} ${quoted(name)}`)
    const who = [`${silent} of ${of} devices`, ...places].join(' ')
    return {
      alarm: 'devices-silent',
      ...(flags.length > 0 && { names }),
      text: `${who} have gone silent: see godwit devices ls --state silent${flags.join('')}`,
      remedy,
    }
  })
}

export function valueAlarms(outages: readonly ValueOutage[]): AlarmCause[] {
  return outages.slice(0, maxPerKind + 2).map((outage) => {
    const { attribute, value, tenant, silent, of } = outage
    const where = pastedArgument(equalsCondition(attribute, value)) ?? 'NAME=VALUE'
    const [place, flag] = tenant === undefined ? ['', ''] : [` of ${namesText({ tenant })}`, ` --tenant ${tenant}`]
    return {
      alarm: 'devices-silent',
      reason: 'attribute',
      names: definedOnly({ attribute, value, tenant }),
      text: `${silent} of ${plural(of, 'device')} with ${valueText(outage)}${place} ${silent === 1 ? 'is' : 'are'} silent`,
      remedy:
        `check their power and network; godwit devices ls --state silent --where ${where}${flag} lists them; ` +
        'remove retired devices with godwit devices rm',
    }
  })
}

/** Devices choose their values, so the quotes keep one from posing as part of the message. */
function valueText({ attribute, value }: AttributeValue): string {
  return `${attribute} ${JSON.stringify(value)}`
}

export function gatewayAlarms(gateways: readonly LostGateway[]): AlarmCause[] {
  return gateways.slice(0, maxPerKind + 2).map(({ client, user, tenant, reason, silent, values }) => {
    const names = definedOnly({ client: shortened(client), user: user && shortened(user), tenant })
    const shared = values.length === 0 ? '' : ` with ${values.map(valueText).join(' and ')}`
    const why = reason === undefined ? '' : ` (${reason})`
    return {
      alarm: 'devices-silent',
      reason: 'gateway',
      names,
      text: `${namesText(names)} is the gateway for ${plural(silent, 'silent device')}${shared}, and is not connected${why}`,
      remedy:
        'check the gateway and its network; godwit events --type refused shows whether it is locked out; ' +
        'if it now connects as a different user, remove its devices with godwit devices rm',
    }
  })
}

/** The list has no entry that could fall silent for these clients. */
export function namelessAlarms(overdue: readonly ListGap[]): AlarmCause[] {
  return overdue.slice(0, maxPerKind + 2).map((gap) => ({
    alarm: 'devices-silent',
    reason: 'nameless',
    names: definedOnly({ user: shortened(gap.user!), tenant: gap.tenant }),
    text: `${gapSubject(gap)}, and only ${connectedText(gap)}: godwit cannot tell who is missing`,
    remedy: `${gapRemedy}; a closed tool with this user, such as MQTT Explorer, also counts as missing`,
  }))
}

export function deviceCertificateAlarms(devices: number): AlarmCause[] {
  if (devices === 0) return []
  return [
    {
      alarm: 'device-certificates',
      text: `${plural(devices, 'device')} last connected with a certificate that expires soon or has expired`,
      remedy:
        'list them with godwit devices ls --certificate-expiring, and renew their certificates; ' +
        'a renewal appears when the device reconnects; remove retired devices with godwit devices rm',
    },
  ]
}

/** For a shell. */
function quoted(name: string): string {
  return /^[\w.:@/-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`
}
